// The Uploader copies a member's committed entries and snapshots to an object store (docs/decisions/0107).
//
// Each member runs an Uploader, and they coordinate only through the store. In each periodic round, an uploader reads
// the head (the newest object) of its timeline (a gapless range of the Raft log in the store; see object_format.h). It
// appends to the timeline if its member is the leader, if it wrote that head, or if no other member has appended within
// a grace period. It first checks that its own Raft log contains the head's last entry. If no timeline can be
// continued, it starts a new one.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "backup/apply_recorder.h"
#include "backup/catalog.h"
#include "backup/guarded_snapshot.h"
#include "base/mutex.h"
#include "cluster/member_config.h"
#include "wal/committed_entries.h"

namespace holdfast::backup {

class Uploader {
 public:
  // An executor that may block, and the store that it uses.
  struct Lane {
    env::Executor& executor;
    ObjectStore& store;
  };
  struct Parts {
    consensus::BackupSource source;
    cluster::Environment environment;
    Lane log;   // for uploads of Raft log entries
    Lane bulk;  // for snapshots and deletions, which must not delay log uploads
    // Called on the log lane, at most once an hour, if an entry can't be read from the WAL, which may be corrupt.
    std::function<void()> request_scrub = [] {};
  };
  struct Options {
    env::Duration interval = std::chrono::seconds(10);  // between rounds
    env::Duration retention{};                          // how far back a restore must be possible; 0: forever
    EncryptionKey key = {};
    // The remaining options exist so that tests can lower them.
    // A log object is built in memory, and is cut off when it reaches this size.
    size_t object_bytes = 8 << 20;
    // A new snapshot is due when the log uploaded since the last snapshot exceeds both this size and the database's.
    uint64_t snapshot_log_bytes = 64 << 20;
    size_t time_index_entries_max = 100'000;  // log timestamps that ApplyRecorder buffers: 3 MB
    // Listing a store costs time and money, so an intact timeline is listed only once in this many rounds.
    uint64_t audit_rounds = 60;
  };
  // Must be created before the member starts, and live until the executors of the member and the lanes have stopped.
  Uploader(Parts parts, Options options);

  // Any thread.
  void start();
  // Uploads what this member has applied, whatever its role, and starts no further round. `done` runs on a lane, even
  // after an error.
  void finish(Task done);

  struct State {
    std::string timeline;        // empty: none yet
    bool is_restorable = false;  // as far as this member knows, the store has a snapshot and the log after it
    env::Duration age{};         // of the newest restore point, or else the time since startup
    std::string error;           // of the last attempts; empty after success
    // Another timeline in the store that might be the latest, so that a restore must choose one by name. Empty if there
    // is none, or if another member is uploading.
    std::string diverged_timeline;
  };
  // Returns the backup's status, and updates the holdfast_backup_age_seconds and holdfast_backup_restorable metrics.
  State state();

 private:
  using Capture = ApplyRecorder::Capture;
  using OpenedSnapshot = std::shared_ptr<GuardedSnapshot>;
  enum class Work : uint8_t { log, snapshot, audit };
  enum class Match : uint8_t { same, other, unknown };
  // A snapshot that waits for both of its parts. It belongs to the timeline once the log object at its state does.
  struct PendingSnapshot {
    std::optional<absl::StatusOr<OpenedSnapshot>> opened;
    std::optional<absl::StatusOr<ObjectHeader>> header;
  };

  // On the log lane.
  void begin_round();
  absl::Status read_store();
  absl::Status follow_head();
  absl::Status find_base();
  void capture(bool is_current);
  absl::Status write_store(const Capture& captured, bool is_current, bool has_snapshot);
  absl::Status find_timeline(const Capture& captured, bool is_current);
  absl::Status begin_timeline(const Capture& captured);
  Match compare(const ObjectHeader& head, const Capture& captured);
  absl::StatusOr<LogPosition> seek(Index index, const Capture& captured);
  absl::Status append(const Capture& captured);
  absl::Status write_log(ObjectHeader header, std::span<const TimeIndexEntry> time_index, std::string_view entries);
  void end_round(const absl::Status& status, const Capture& captured);
  void set_head(const ObjectHeader& head);
  void leave_timeline();
  void lose_base();
  bool leads() const;
  void on_unreadable_wal();
  bool needs_heartbeat() const;
  bool is_snapshot_due() const;
  void start_snapshot();
  void start_audit();
  void on_snapshot_ended(const absl::Status& status);

  absl::Status check_conditional_writes(const TimelineId& timeline);            // on the bulk lane
  absl::Status write_snapshot(ObjectHeader header, GuardedSnapshot& snapshot);  // on the bulk lane
  absl::Status check_for_diverged_timeline(const StoredTimeline& timeline);     // on the bulk lane
  void report(Work work, const absl::Status& status);                           // any thread

  const Parts parts_;
  const Options options_;
  Logger& log_;
  const int64_t clock_offset_;  // of the wall clock against the monotonic one, at the start
  ApplyRecorder recorder_;
  env::Gauge &age_, &restorable_;
  env::Counter &uploaded_bytes_, &failures_, &losses_;

  // Used on the log lane.
  env::TimerId timer_ = 0;  // 0 during a round
  env::Instant round_began_;
  env::Instant next_scrub_request_;
  Index committed_;  // the commit index when the round began
  uint64_t rounds_ = 0;
  bool has_failed_ = false;  // the last round
  bool is_last_round_ = false;
  Task finished_;

  uint64_t newest_number_ = 0;            // of this cluster's timelines
  std::vector<ObjectHeader> candidates_;  // their heads, while this member has none
  uint64_t candidates_moved_round_ = 0;
  bool has_head_ = false;
  ObjectHeader head_;
  bool owns_head_ = false;
  env::Instant head_seen_;
  uint64_t waited_rounds_ = 0;  // in which there was work that nobody did

  // The entries after head_.
  std::unique_ptr<wal::CommittedEntries> reader_;
  std::deque<raft::Entry> entries_;

  std::optional<ObjectHeader> base_;  // the snapshot from which head_ can be restored
  uint64_t lost_sequence_ = 0;        // a log object that is gone
  // The time went back at this object. A replay to a time stops before it, so a later snapshot is needed.
  uint64_t clock_step_sequence_ = 0;
  PendingSnapshot pending_;
  bool is_bulk_busy_ = false;
  uint64_t snapshot_failures_ = 0, next_snapshot_round_ = 0, next_audit_round_ = 0;

  // Used on the bulk lane.
  bool has_conditional_writes_ = false;

  Mutex mutex_;
  State state_ ABSL_GUARDED_BY(mutex_);
  env::Instant restorable_at_ ABSL_GUARDED_BY(mutex_);
  std::array<std::string, 3> errors_ ABSL_GUARDED_BY(mutex_);  // by Work
  env::Instant next_warning_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::backup
