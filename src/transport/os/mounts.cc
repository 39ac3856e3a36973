#include "os/mounts.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "fmt/format.h"

namespace holdfast::os {

// Lines are "ID PARENT DEVICE SUBTREE MOUNT_POINT ... - TYPE SOURCE OPTIONS", with octal escapes in the paths.
std::vector<Mount> read_mounts(const std::string& root) {
  std::vector<Mount> mounts;
  std::ifstream file(root + "/proc/self/mountinfo");
  for (std::string line; std::getline(file, line);) {
    const std::vector<std::string> fields = absl::StrSplit(line, ' ');
    if (fields.size() < 10) continue;
    Mount mount{.type = fields[fields.size() - 3],
                .options = fields.back(),
                .device = fields[2],
                .id = fields[0],
                .parent = fields[1],
                .is_read_only = fields[5].starts_with("ro"),
                .has_master = fields[6].starts_with("master:") || fields[7].starts_with("master:")};
    if (!absl::CUnescape(fields[3], &mount.subtree) || !absl::CUnescape(fields[4], &mount.path)) continue;
    if (mount.subtree == "/") mount.subtree.clear();
    mounts.push_back(std::move(mount));
  }
  return mounts;
}

std::vector<const Mount*> enclosing_mounts(const std::vector<Mount>& mounts, const std::string& path) {
  std::vector<const Mount*> candidates, enclosing;
  const std::string directory = path + "/";
  for (const Mount& mount : mounts)
    if (mount.path == "/" || directory.starts_with(mount.path + "/")) candidates.push_back(&mount);
  std::ranges::stable_sort(candidates, {}, &Mount::path);
  for (const Mount* mount : candidates)
    if (enclosing.empty() || mount->parent == enclosing.back()->id)
      enclosing.push_back(mount);  // otherwise it is covered
  return enclosing;
}

env::MountPoint mount_point_of(const std::string& directory) {
  std::error_code error;
  const std::string path = std::filesystem::weakly_canonical(std::filesystem::absolute(directory, error), error);
  if (error) return {};
  const std::vector<Mount> mounts = read_mounts();
  env::MountPoint found;
  const Mount* outer = nullptr;
  for (const Mount* mount : enclosing_mounts(mounts, path)) {
    if (outer == nullptr || mount->device != outer->device)
      found = {std::filesystem::path(mount->path) / "", static_cast<uint64_t>(std::ranges::count(mount->subtree, '/')),
               directory};
    outer = mount;
  }
  return found;
}

std::string location_of(const std::string& path) {
  constexpr char kMachineId[] = "/etc/machine-id";
  std::string machine;
  // With a read-only root, systemd mounts a new ID at each boot.
  if (struct statfs where{}; statfs(kMachineId, &where) == 0 && where.f_type != TMPFS_MAGIC)
    std::getline(std::ifstream(kMachineId), machine);
  // Fresh volumes assign the same inode numbers.
  struct statx file{};
  if (statx(AT_FDCWD, path.c_str(), 0, STATX_INO | STATX_BTIME, &file) != 0) return machine;
  return fmt::format("{} {} {}", machine, file.stx_ino, (file.stx_mask & STATX_BTIME) != 0 ? file.stx_btime.tv_sec : 0);
}

}  // namespace holdfast::os
