// Implements env::FileSystem with POSIX system calls. Files are created with mode 0600, directories with 0700. All
// descriptors are close-on-exec, and interrupted calls are retried. Locks are open-file-description locks on the whole
// file, as in etcd, so that etcd and Holdfast can't open the same data directory at the same time.
//
// errno_status() converts an errno to a Status. explain_file_owner() tells an operator that a directory is unusable
// because it or a file in it belongs to another user.
#pragma once

#include <sys/types.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "env/file_system.h"

namespace holdfast::os {

// Thread-safe; has no state.
class PosixFileSystem final : public env::FileSystem {
 public:
  absl::StatusOr<std::unique_ptr<env::File>> open(const std::string& path, env::OpenMode mode) override;
  absl::Status rename(const std::string& from, const std::string& to) override;
  absl::Status link(const std::string& from, const std::string& to) override;
  absl::Status remove(const std::string& path) override;
  absl::Status remove_all(const std::string& path) override;
  absl::Status create_directories(const std::string& path) override;
  absl::Status sync_directory(const std::string& path) override;
  absl::StatusOr<std::vector<std::string>> list(const std::string& path) override;
  absl::StatusOr<bool> exists(const std::string& path) override;
  absl::StatusOr<bool> is_directory(const std::string& path) override;
  absl::StatusOr<env::DiskSpace> disk_space(const std::string& path) override;
};

// True for paths such as /dev/stdout or /dev/fd/3, which refer to an already open descriptor. Callers must not rename,
// replace or chmod the file behind such a path.
inline bool names_a_descriptor(std::string_view path) {
  return path.starts_with("/dev/std") || path.starts_with("/dev/fd/") || path.starts_with("/proc/");
}

// Writes a file with mode 0600 and makes it durable. It replaces an earlier file atomically, so readers see either
// version, and access to the old file gives no access to the new one. If `path` is a pipe, a device or an open
// descriptor, it is written directly, without replacement or fsync.
absl::Status write_private_file(const std::string& path, std::string_view bytes);

// Returns the Status for errno `error`, with the codes that env/file_system.h lists. Its message looks like "fdatasync
// /a/b: Input/output error".
absl::Status errno_status(int error, std::string_view operation, std::string_view path);

// Explains to an operator why a directory can't be used: it or a file in it belongs to another user. Returns a message
// that names the owner, `user`, and the command that makes `directory` usable by `user`. If the directory doesn't
// exist, its nearest existing parent is checked. Returns "" if everything belongs to `user`, or if `user` is root.
// Reads up to 10,000 directory entries.
std::string explain_file_owner(const std::string& directory, uid_t user);

}  // namespace holdfast::os
