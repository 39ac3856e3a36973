#include "datadir/attached_files.h"

#include <algorithm>

#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::datadir {

namespace {

std::string guard_path(const cluster::MemberConfig& config) { return config.backend_path() + ".guard"; }

// A copy has no lock, even if it has the same inode number. An error is no evidence.
bool is_unlocked(env::FileSystem& files, const std::string& path) {
  const auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return absl::IsNotFound(file.status());
  const auto lock = (*file)->find_lock();
  return lock.ok() && !*lock;
}

// Any directory that Holdfast has used has both files. LMDB's must not be opened, because closing it would drop its locks.
bool is_guard_deleted(env::FileSystem& files, const cluster::MemberConfig& config) {
  return !files.exists(guard_path(config)).value_or(true) &&
         files.exists(config.backend_path() + "-lock").value_or(true);
}

bool lacks_wal_locks(env::FileSystem& files, const std::string& directory) {
  const auto names = env::list_if_present(files, directory);
  return names.ok() && std::all_of(names->rbegin(), names->rend(), [&](const std::string& name) {
           return !(name.ends_with(".wal") || name.ends_with(".tmp")) || is_unlocked(files, directory + "/" + name);
         });
}

}  // namespace

void DirectoryProbe::enable() {
  sees_locks_ = !is_unlocked(files_, guard_path(config_));
  if (sees_locks_) return;
  // Either this file system doesn't report locks, or a volume has just arrived.
  const std::string path = config_.member_dir() + "/.touch";
  const auto probe = files_.open(path, env::OpenMode::create_or_open);
  sees_locks_ = probe.ok() && (*probe)->try_lock().ok() && !is_unlocked(files_, path);
  files_.remove(path).IgnoreError();  // the next start reuses it
}

std::string DirectoryProbe::find_detached_path() const {
  if (!sees_locks_) return "";
  if (is_unlocked(files_, guard_path(config_)) && !is_guard_deleted(files_, config_)) return config_.data_dir;
  if (!lacks_wal_locks(files_, config_.wal_path())) return "";
  // The second look covers a new segment that took over during the first.
  return lacks_wal_locks(files_, config_.wal_path()) ? config_.wal_path() : "";
}

absl::Status AttachedFiles::check_attached(const std::string& path) const {
  const std::string detached = probe_.find_detached_path();
  if (detached.empty()) return absl::OkStatus();
  return absl::UnknownError(fmt::format(
      "not changing {}, because {} is no longer the directory that this member has opened", path, detached));
}

absl::StatusOr<std::unique_ptr<env::File>> AttachedFiles::open(const std::string& path, env::OpenMode mode) {
  if (mode != env::OpenMode::read && mode != env::OpenMode::read_uncached) RETURN_IF_ERROR(check_attached(path));
  return files_.open(path, mode);
}

absl::Status AttachedFiles::rename(const std::string& from, const std::string& to) {
  RETURN_IF_ERROR(check_attached(to));
  return files_.rename(from, to);
}

absl::Status AttachedFiles::link(const std::string& from, const std::string& to) {
  RETURN_IF_ERROR(check_attached(to));
  return files_.link(from, to);
}

absl::Status AttachedFiles::remove(const std::string& path) {
  RETURN_IF_ERROR(check_attached(path));
  return files_.remove(path);
}

absl::Status AttachedFiles::remove_all(const std::string& path) {
  RETURN_IF_ERROR(check_attached(path));
  return files_.remove_all(path);
}

absl::Status AttachedFiles::create_directories(const std::string& path) {
  RETURN_IF_ERROR(check_attached(path));
  return files_.create_directories(path);
}

absl::Status AttachedFiles::sync_directory(const std::string& path) {
  RETURN_IF_ERROR(check_attached(path));
  return files_.sync_directory(path);
}

}  // namespace holdfast::datadir
