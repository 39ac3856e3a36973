// Compactor deletes the store's obsolete revisions in the background, one compaction at a time (KV-28..30; etcd
// server/storage/mvcc/kvstore_compaction.go). Private to mvcc/.
//
// One compaction:
//  1. Wait until the scheduled revision is durable, and all watchers, readers and pins (pin.h) are done with older ones.
//  2. Compact the index. This returns the revisions to remove.
//  3. Delete their records in ascending order, so that a crash can't revive a key. Compute the hash on the way, from the
//     checksums in the index snapshot (docs/decisions/0122).
//  4. Store the finished revision in `meta`, together with the last deletions.
//
// Between compactions, it extends the index snapshot: the list of records from which startup builds the key index
// (index_snapshot.h). One class does both, because they must not overlap.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "backend/backend.h"
#include "base/task.h"
#include "env/clock.h"
#include "mvcc/key_value.h"

namespace holdfast::mvcc {

class StoreCore;

struct CompactionJob {
  enum class Kind : uint8_t {
    compaction,
    barrier
  } kind = Kind::compaction;  // barrier: deletes nothing, runs `done` after the jobs before it
  int64_t at = 0;             // revision to compact at
  int64_t previous = 0;       // revision of the previous compaction
  // Whether the hash computed during the scan is comparable between members. Only a `whole` hash is stored.
  enum class Hash : uint8_t {
    whole,
    partial
  } hash = Hash::whole;  // partial: the compaction was resumed, or has met corruption
  Task done;
  bool durable = false;  // `at` is on disk as the scheduled revision, so the job may start
  env::Instant requested;
  double fullness = 0;      // when the queue was last empty
  bool has_waited = false;  // for watchers
};

// All methods run on the bulk executor, with StoreCore's step mutex held.
class Compactor {
 public:
  explicit Compactor(StoreCore& core) : core_(core) {}

  // Queues a job. It starts when it is `durable` and the jobs before it have finished.
  void add(std::shared_ptr<CompactionJob> job);
  // Marks the job as `durable`. Call it when the backend has committed the job's scheduled revision.
  void on_scheduled(CompactionJob& job);
  // Adds the new records to the index snapshot, once no compaction is running and the disk isn't full.
  void request_index_snapshot();
  // Like request_index_snapshot(), but first converts a snapshot written by Holdfast 0.1 to the current format.
  void request_index_upgrade();
  // Requests an extension of the index snapshot now, and again every StoreOptions::index_snapshot_interval.
  void request_index_snapshot_regularly();
  // Unmaps the database's pages after the last of a series of hashes, unless clients read much.
  void release_hashed_pages();
  // Destroys the jobs' `done` tasks. No step may run afterwards. Any thread.
  void abandon_jobs() {
    for (const auto& job : jobs_) job->done = {};
  }

 private:
  class Step;
  // How far the deletions have come. A step that fails leaves it unchanged.
  struct Progress {
    RevisionHash hash{0, 0};
    bool has_skipped = false;  // `hash` leaves out a record that the previous compaction had kept
    RevisionPair position = {};
    size_t next_removed = 0;               // index in removed_
    int64_t kept_before = 0, kept_at = 0;  // records before and at the compaction's revision
  };
  void start_next();
  double fullness() const;
  void expedite_if_necessary();
  void report_progress();
  bool waits_for_watchers(CompactionJob& job);
  void poll_watchers();
  void report_long_wait(env::Duration waited, std::string_view whom);
  int64_t keys_at(int64_t revision) const;
  bool agrees_with_index() const;
  void turn_gate();
  void wait_for_readers();
  void compact_index();
  void begin_walk();
  void walk();
  void sleep_then_walk();
  void finish();
  void extend_snapshot();
  void on_snapshot_extended();

  StoreCore& core_;
  // Shared with the task that reports that the scheduled revision is durable. Only the number of compactions that
  // clients request limits its length.
  std::deque<std::shared_ptr<CompactionJob>> jobs_;
  bool running_ = false;  // a compaction, or a step of the index snapshot
  bool polls_watchers_ = false;
  bool snapshot_requested_ = false;
  std::optional<std::string> upgrade_from_;  // see upgrade_index_snapshot()
  bool has_many_uncovered_ = false;          // reading them maps much of the file

  // State of the running job.
  env::Instant began_, step_began_;
  bool wait_reported_ = false;
  env::Duration longest_pause_{}, sleep_left_{};
  std::string index_position_;
  std::vector<RevisionPair> removed_;
  Progress progress_;
  int64_t deleted_ = 0;
};

}  // namespace holdfast::mvcc
