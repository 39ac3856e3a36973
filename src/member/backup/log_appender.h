// LogAppender extends a timeline with the committed entries in the member's WAL, so that an outage of the store costs
// no memory. It blocks on the disk and the store, and must be used on one executor.
#pragma once

#include <deque>
#include <functional>
#include <memory>

#include "backup/apply_recorder.h"
#include "backup/backup_health.h"
#include "wal/committed_entries.h"

namespace holdfast::backup {

class LogAppender {
 public:
  using Capture = ApplyRecorder::Capture;
  struct Parts {
    const cluster::Environment& environment;
    ObjectStore& store;
    BackupHealth& health;
    std::string wal_dir;
    size_t object_bytes;
    // Called at most once an hour if an entry can't be read from the WAL, which may be corrupt.
    std::function<void()> request_scrub;
  };
  explicit LogAppender(Parts parts) : parts_(std::move(parts)) {}

  // Returns the position of an entry up to Capture::index. OutOfRange if the WAL doesn't have it.
  absl::StatusOr<LogPosition> position_at(Index index, const Capture& captured, const RepositoryKeys& keys);
  // `head` must be part of this member's log. `last_time` is the highest time in its timeline.
  void continue_after(const ObjectInfo& head, int64_t last_time);
  // Writes the next object, towards Capture::index, and reads it back. OutOfRange if the WAL doesn't have the entries.
  absl::Status append(const Capture& captured, const RepositoryKeys& keys);

  const ObjectInfo& head() const { return head_; }
  env::Duration head_age() const { return parts_.environment.clock.now() - head_seen_; }
  env::Duration uptime() const { return head_.uptime + head_age(); }
  int64_t last_time() const { return last_time_; }

 private:
  absl::StatusOr<std::vector<raft::Entry>> read_entries(wal::CommittedEntries& reader, size_t bytes,
                                                        const Capture& captured);
  absl::Status write_object(ObjectInfo& object, const Capture& captured, std::string_view entries,
                            const RepositoryKeys& keys);

  const Parts parts_;
  ObjectInfo head_;
  env::Instant head_seen_ = parts_.environment.clock.now(), next_scrub_request_;
  int64_t last_time_ = 0;
  // The entries after head_.
  std::unique_ptr<wal::CommittedEntries> reader_;
  std::deque<raft::Entry> entries_;
};

}  // namespace holdfast::backup
