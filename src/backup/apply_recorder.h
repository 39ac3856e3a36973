// ApplyRecorder notes when a member applies its entries, which the log doesn't say, and captures how far it has got.
// It must be created before the member starts, and live until the member's executors have stopped.
#pragma once

#include <atomic>
#include <deque>
#include <vector>

#include "backup/object_format.h"
#include "consensus/backup_source.h"

namespace holdfast::backup {

class ApplyRecorder final : private consensus::EntryListener {
 public:
  // Marks are a millisecond apart. While more than `time_index_entries_max` wait for their upload, they are thinned out.
  ApplyRecorder(const consensus::BackupSource& source, size_t time_index_entries_max);

  struct Capture {
    Index index;  // of the last applied request, which is in the log's files; 0: unknown
    Term term;
    RestorePoint restore_point;
    std::vector<TimeIndexEntry> time_index;  // the last one is at `index`
    bool keeps_up = false;                   // the member has a leader, and has applied `committed`
  };
  using SnapshotDone = UniqueFunction<void(absl::StatusOr<consensus::BackendSnapshots::Opened>)>;
  // Any thread. Forgets the marks up to `uploaded`. Unless `snapshot` is empty, it gets the captured state. Both
  // callbacks may run on any thread, and not at all if the member stops.
  void capture(Index uploaded, Index committed, UniqueFunction<void(Capture)> done, SnapshotDone snapshot);
  // Any thread. Returns what Capture::index would be.
  Index last_index() const { return last_index_.load(std::memory_order_relaxed); }

 private:
  void before_request(const raft::Entry& entry) override;
  void on_applied(Index index, Term term) override { close_time_index_entry(); }
  void on_installed(Index index) override;
  void close_time_index_entry();
  void add_time_index_entry(const TimeIndexEntry& next);

  const consensus::BackupSource source_;
  const size_t time_index_entries_max_;
  std::atomic<Index> last_index_;

  // Used on the apply executor.
  std::deque<TimeIndexEntry> time_index_;
  int64_t spacing_;      // nanoseconds
  TimeIndexEntry open_;  // the index is 0 if no request was applied since the last mark
  Term term_;
};

}  // namespace holdfast::backup
