// ApplyRecorder builds the time index for point-in-time recovery, and reports the member's apply progress to the
// Uploader. Raft log entries have no timestamps, so it records a TimeIndexEntry for each run of applied entries: the
// run's last log index, the wall-clock time and the resulting revision.
//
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
  // The time index has a resolution of one millisecond, which is coarsened while more than `time_index_entries_max`
  // entries await upload.
  ApplyRecorder(const consensus::BackupSource& source, size_t time_index_entries_max);

  // The member's apply progress at one moment.
  struct Capture {
    Index index;  // of the last applied request, which is in the WAL; 0: unknown
    Term term;
    RestorePoint restore_point;
    std::vector<TimeIndexEntry> time_index;  // the last one is at `index`
    bool keeps_up = false;                   // the member has a leader, and has applied capture()'s `committed`
  };
  using SnapshotDone = UniqueFunction<void(absl::StatusOr<consensus::BackendSnapshots::Opened>)>;
  // Passes the current apply progress to `done`. `uploaded` is the last log index in the backup; the time index up to
  // it is discarded. `committed` is a recent commit index, for Capture::keeps_up. If `snapshot` is set, it gets a
  // database snapshot of the same moment. Any thread. Both callbacks may run on any thread, and not at all if the
  // member stops.
  void capture(Index uploaded, Index committed, UniqueFunction<void(Capture)> done, SnapshotDone snapshot);
  // Returns the log index of the last applied request, or 0 if it is unknown. Any thread.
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
  TimeIndexEntry open_;  // its index is 0 if no request was applied since the last entry was closed
  Term term_;
};

}  // namespace holdfast::backup
