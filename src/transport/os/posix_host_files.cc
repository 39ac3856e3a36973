#include "os/posix_host_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "base/errors.h"
#include "os/file_owners.h"
#include "os/posix_file_system.h"

namespace holdfast::os {

std::optional<env::FileFacts> PosixHostFiles::describe(const std::string& path) {
  struct stat file{};
  if (stat(path.c_str(), &file) != 0) return std::nullopt;
  return env::FileFacts{{file.st_dev, file.st_ino}, file.st_mtime, S_ISREG(file.st_mode)};
}

absl::Status PosixHostFiles::write_private(const std::string& path, std::string_view bytes, Owner owner) {
  struct stat before{};
  const bool keeps_owner = owner == Owner::unchanged && lstat(path.c_str(), &before) == 0;
  RETURN_IF_ERROR(write_private_file(path, bytes));
  if (keeps_owner && before.st_uid != geteuid() && lchown(path.c_str(), before.st_uid, before.st_gid) != 0)
    return errno_status(errno, "chown", path);
  return absl::OkStatus();
}

std::unique_ptr<env::HostFiles::OwnerGuard> PosixHostFiles::preserve_owners(
    const std::vector<std::string>& directories) {
  return std::make_unique<FileOwners>(directories, log_);
}

}  // namespace holdfast::os
