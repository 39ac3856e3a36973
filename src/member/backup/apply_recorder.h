// ApplyRecorder builds the time index for point-in-time recovery, and reports the member's apply progress to the
// Uploader. Raft log entries have no timestamps, so it records a TimeIndexEntry for each run of applied entries: the
// run's last log index, the time if it is confirmed, and the resulting revision.
//
// It must be created before the member starts, and live until the member's executors have stopped. Thread-safe.
#pragma once

#include <atomic>
#include <deque>
#include <vector>

#include "backup/object_format.h"
#include "consensus/backup_source.h"
#include "jobs/time_keeper.h"

namespace holdfast::backup {

class ApplyRecorder final : private consensus::EntryListener {
 public:
  // The time index has a resolution of one millisecond, which is coarsened to a second while more than `time_index_entries_max`
  // entries await upload. Beyond that, the oldest lose their times.
  ApplyRecorder(const consensus::BackupSource& source, const jobs::TimeKeeper& time, size_t time_index_entries_max,
                Index unbroken_from);

  // The member's apply progress at one moment.
  struct Capture {
    Index index;  // of the last applied request, which is in the WAL; 0: unknown
    Term term;
    RestorePoint restore_point;
    std::vector<TimeIndexEntry> time_index;                                            // the last one is at `index`
    std::optional<absl::StatusOr<consensus::BackendSnapshots::Opened>> snapshot = {};  // of the same moment
  };
  // Passes the current apply progress to `done`, which may run on any thread, and not at all if the member stops.
  void capture(bool with_snapshot, UniqueFunction<void(Capture)> done);
  // Discards the time index up to `uploaded`, and lets the WAL be purged up to there.
  void release(Index uploaded);
  // The first request that the member has applied since its last received snapshot, or the entry after that snapshot;
  // 0: none yet. It begins with the constructor's argument, which comes from an earlier process.
  Index unbroken_from() const { return unbroken_from_; }
  // Proposes a request that changes nothing.
  void propose_heartbeat();

 private:
  void before_request(const raft::Entry& entry) override;
  void on_applied(Index index, Term term) override { close_time_index_entry(); }
  void on_installed(Index index) override;
  int64_t read_time(bool is_for_entry);
  void close_time_index_entry();
  void add_time_index_entry(const TimeIndexEntry& next);

  const consensus::BackupSource source_;
  const size_t time_index_entries_max_;
  const jobs::TimeKeeper& time_;
  std::atomic<Index> unbroken_from_;

  // Used on the apply executor.
  std::deque<TimeIndexEntry> time_index_;
  int64_t spacing_;      // nanoseconds
  TimeIndexEntry open_;  // its index is 0 if no request was applied since the last entry was closed
  Index last_index_;
  Term term_;
  int64_t clock_offset_ = 0;  // of the wall clock against the monotonic one, at the last entry
};

}  // namespace holdfast::backup
