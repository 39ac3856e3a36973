// GuardedSnapshot reads a database snapshot for an upload, and aborts it before a slow object store makes the database
// outgrow its disk or its quota. (The database can't reuse pages while a snapshot is open.) The check runs on the
// member's timers, because the uploader's threads may be blocked.
#pragma once

#include <atomic>
#include <memory>
#include <span>

#include "consensus/backup_source.h"
#include "env/file_system.h"

namespace holdfast::backup {

class GuardedSnapshot : public std::enable_shared_from_this<GuardedSnapshot> {
 public:
  // Must be owned by a shared_ptr. `source` and `files` must outlive it.
  GuardedSnapshot(const consensus::BackupSource& source, env::FileSystem& files,
                  const consensus::BackendSnapshots::Opened& opened);
  // Starts checking the database's growth every 100 ms. Any thread.
  void watch();

  uint64_t bytes() const { return bytes_; }  // the snapshot's total size
  // Reads the next bytes into `buffer` and returns their number; 0 at the end. Use it on one thread. ResourceExhausted
  // if the snapshot was aborted.
  absl::StatusOr<size_t> read(std::span<char> buffer);

 private:
  bool is_harmful() const;

  const consensus::BackupSource& source_;
  env::FileSystem& files_;
  const uint64_t bytes_;
  const int64_t file_bytes_at_start_;
  const std::function<void()> end_;
  const std::unique_ptr<consensus::SnapshotBody> body_;
  std::atomic<env::Instant> last_read_;
  std::atomic<bool> was_ended_ = false;
};

}  // namespace holdfast::backup
