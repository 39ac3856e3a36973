// DirectoryProbe detects that a running member's data directory was mounted over, unmounted or replaced. AttachedFiles
// is a file system wrapper that then refuses all changes, so that the member can't corrupt the other volume
// (docs/decisions/0117). Both are thread-safe, and block on the disk.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "cluster/member_config.h"
#include "env/file_system.h"

namespace holdfast::datadir {

class DirectoryProbe {
 public:
  // Both arguments must outlive this object.
  DirectoryProbe(env::FileSystem& files, const cluster::MemberConfig& config) : files_(files), config_(config) {}

  // Call it once the member has locked its WAL and its database. Until then, no path counts as detached.
  void enable();
  // Returns the data directory or the WAL directory if the member's locks aren't there, or else an empty string.
  std::string find_detached_path() const;

 private:
  env::FileSystem& files_;
  const cluster::MemberConfig& config_;
  std::atomic<bool> sees_locks_ = false;
};

// While a path is detached, operations that could change a file fail with Unknown. Open files keep working.
class AttachedFiles final : public env::FileSystem {
 public:
  AttachedFiles(env::FileSystem& files, const cluster::MemberConfig& config) : files_(files), probe_(files, config) {}
  void enable() { probe_.enable(); }

  absl::StatusOr<std::unique_ptr<env::File>> open(const std::string& path, env::OpenMode mode) override;
  absl::Status rename(const std::string& from, const std::string& to) override;
  absl::Status link(const std::string& from, const std::string& to) override;
  absl::Status remove(const std::string& path) override;
  absl::Status remove_all(const std::string& path) override;
  absl::Status create_directories(const std::string& path) override;
  absl::Status sync_directory(const std::string& path) override;
  absl::StatusOr<std::vector<std::string>> list(const std::string& path) override { return files_.list(path); }
  absl::StatusOr<bool> exists(const std::string& path) override { return files_.exists(path); }
  absl::StatusOr<bool> is_directory(const std::string& path) override { return files_.is_directory(path); }
  absl::StatusOr<env::DiskSpace> disk_space(const std::string& path) override { return files_.disk_space(path); }

 private:
  absl::Status check_attached(const std::string& path) const;

  env::FileSystem& files_;
  DirectoryProbe probe_;
};

}  // namespace holdfast::datadir
