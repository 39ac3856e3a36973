#include "os/storage_check.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <deque>
#include <filesystem>

#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::os {

namespace {

// systemd mounts directories with these names for PrivateTmp=, and for ProtectHome= and InaccessiblePaths=.
constexpr char kPrivateTmpSource[] = "/systemd-private-", kInaccessibleSource[] = "/systemd/inaccessible/";

bool is_remote(const Mount& mount) {
  return std::ranges::any_of(std::initializer_list<const char*>{"nfs", "cifs", "smb", "ceph", "autofs", "fuse"},
                             [&](const char* type) { return mount.type.starts_with(type); }) &&
         !absl::StrContains(mount.type, "overlay");
}

}  // namespace

StorageCheck StorageCheck::of_this_process() {
  // systemd before 248 doesn't set the first variable. The shipped units set the second.
  const char* const main_process = std::getenv("SYSTEMD_EXEC_PID");
  return {read_mounts(), main_process != nullptr ? main_process == std::to_string(getpid())
                                                 : std::getenv("HOLDFAST_PERMANENT_EXIT_STATUS") != nullptr};
}

StorageCheck StorageCheck::of_shipped_unit() {
  std::vector<Mount> mounts = {{.path = "/"}};
  for (const char* path : {"/tmp", "/var/tmp"}) mounts.push_back({.subtree = kPrivateTmpSource, .path = path});
  for (const char* path : {"/home", "/root", "/run/user"})
    mounts.push_back({.subtree = kInaccessibleSource, .path = path});
  for (const char* path : {"/usr", "/etc", "/boot", "/efi"})
    mounts.push_back({.path = path, .options = "rw", .is_read_only = true});
  return {std::move(mounts), true};
}

// Unlike realpath(), this follows a link whose target is missing or hidden, and doesn't enter a network file system,
// which may hang.
const Mount* StorageCheck::find_mount(const std::string& path) const {
  std::error_code error;
  const std::filesystem::path absolute = std::filesystem::absolute(path, error);
  std::deque<std::filesystem::path> rest(absolute.begin(), absolute.end());
  std::filesystem::path resolved;
  const Mount* mount = nullptr;
  for (int links_left = 40; !rest.empty() && links_left > 0;) {  // the kernel's limit
    resolved = (resolved / rest.front()).lexically_normal();
    rest.pop_front();
    const std::vector<const Mount*> enclosing = enclosing_mounts(mounts_, resolved);
    mount = enclosing.empty() ? nullptr : enclosing.back();
    if (mount != nullptr && is_remote(*mount)) continue;
    if (const std::filesystem::path target = std::filesystem::read_symlink(resolved, error); !error) {
      rest.insert(rest.begin(), target.begin(), target.end());
      resolved = resolved.parent_path();
      --links_left;
    }
  }
  return mount;
}

std::optional<StorageProblem> StorageCheck::examine(const std::string& path) const {
  using enum StorageProblem::Kind;
  const Mount* const mount = find_mount(path);
  if (mount == nullptr) return std::nullopt;
  const auto problem = [&](StorageProblem::Kind kind, std::string_view why, const char* advice) {
    return StorageProblem{kind, fmt::format("{} is in {}, {}", path, mount->path, why), advice};
  };
  constexpr char kOverride[] = "Use another path, or override that setting with `systemctl edit`.";
  if (absl::StrContains(mount->subtree, kInaccessibleSource))
    return problem(hidden, "which systemd hides from the service (ProtectHome= or InaccessiblePaths=)", kOverride);
  if (mount->is_read_only) {
    if (!is_service_ || !mount->options.starts_with("rw")) return std::nullopt;  // the file system itself is read-only
    return problem(read_only,
                   "which is mounted read-only for the service (ProtectSystem=, ProtectHome= or ReadOnlyPaths=)",
                   "Use another path, or add it to ReadWritePaths= with `systemctl edit`.");
  }
  if (absl::StrContains(mount->subtree, kPrivateTmpSource))
    return problem(is_service_ ? discarded : ephemeral,
                   "which is private to the service and deleted when it stops (PrivateTmp=)", kOverride);
  if (mount->type == "tmpfs" || mount->type == "ramfs") {
    // In a sandbox, the host's mounts have a master, and those that systemd has created for the service don't.
    const Mount* const root = find_mount("/");
    if (is_service_ && root != nullptr && root->has_master && !mount->has_master)
      return problem(discarded,
                     "which is private to the service and deleted when it stops (TemporaryFileSystem= or PrivateTmp=)",
                     kOverride);
    return problem(ephemeral, fmt::format("a {}, whose files are lost at a reboot or earlier", mount->type),
                   "Use a path on a disk.");
  }
  if (absl::StrContains(mount->type, "overlay"))
    return problem(ephemeral, "an overlay file system, whose files are lost when the container is removed",
                   "Use a path on a volume.");
  return std::nullopt;
}

std::optional<StorageProblem> StorageCheck::explain(std::string_view error) const {
  using enum StorageProblem::Kind;
  const std::string text(error), lower = ascii_lower(error);
  const auto says = [&](const char* words) { return absl::StrContains(lower, words); };
  for (const absl::string_view word : absl::StrSplit(text, absl::ByAnyChar(" :,;\"()"))) {
    if (!absl::StartsWith(word, "/") || absl::StartsWith(word, "//")) continue;  // the latter is part of a URL
    auto problem = examine(std::string(word));
    if (!problem || problem->kind == ephemeral) continue;
    if (says("read-only file system") ? problem->kind != discarded
        : says("no such file")        ? problem->kind != read_only
                                      : says("permission denied") && problem->kind == hidden)
      return problem;
  }
  return std::nullopt;
}

}  // namespace holdfast::os
