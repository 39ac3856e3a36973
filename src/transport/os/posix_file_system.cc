#include "os/posix_file_system.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sched.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <optional>
#include <system_error>

#include "absl/strings/str_split.h"
#include "base/errors.h"
#include "env/optional_calls.h"
#include "fmt/format.h"
#include "os/log_file.h"

namespace holdfast::os {

namespace {

constexpr mode_t kFileMode = 0600;
constexpr mode_t kDirectoryMode = 0700;
constexpr off_t kShrinkStepBytes = 2 << 20;

absl::StatusCode code_of(int error) {
  switch (error) {
    case ENOENT:
      return absl::StatusCode::kNotFound;
    case EEXIST:
    case ENOTEMPTY:
      return absl::StatusCode::kAlreadyExists;
    case ENOSPC:
    case EDQUOT:
      return absl::StatusCode::kResourceExhausted;
    case EACCES:
    case EPERM:
    case EROFS:
      return absl::StatusCode::kPermissionDenied;
    default:
      return absl::StatusCode::kUnknown;
  }
}

template <class Call>
auto repeat_interrupted(Call call) {
  decltype(call()) result;
  do {
    result = call();
  } while (result < 0 && errno == EINTR);
  return result;
}

class PosixFile final : public env::File {
 public:
  PosixFile(int fd, std::string path, bool is_direct) : fd_(fd), path_(std::move(path)), is_direct_(is_direct) {}
  ~PosixFile() override {
    shrink_if_removed();
    ::close(fd_);  // never retried: the descriptor is closed even after EINTR
  }

  absl::StatusOr<size_t> read_at(uint64_t offset, char* buffer, size_t size) override {
    if (is_direct_) return read_directly(offset, buffer, size);
    size_t done = 0;
    while (done < size) {
      const ssize_t n = repeat_interrupted(
          [&] { return ::pread(fd_, buffer + done, size - done, static_cast<off_t>(offset + done)); });
      if (n < 0) return read_error(errno);
      if (n == 0) break;
      done += static_cast<size_t>(n);
    }
    return done;
  }

  absl::Status write_at(uint64_t offset, std::string_view data) override {
    // Linux caches a large write in large folios, and each later sync of a few bytes handles a whole one. The head of
    // a WAL segment is rewritten for every batch, so it goes into single pages.
    constexpr uint64_t kHeadBytes = 20 << 10, kPageBytes = 4096;
    while (!data.empty()) {
      const size_t size =
          offset < kHeadBytes ? std::min<size_t>(data.size(), kPageBytes - offset % kPageBytes) : data.size();
      const ssize_t n =
          repeat_interrupted([&] { return ::pwrite(fd_, data.data(), size, static_cast<off_t>(offset)); });
      if (n < 0) return errno_status(errno, "write", path_);
      data.remove_prefix(static_cast<size_t>(n));
      offset += static_cast<uint64_t>(n);
    }
    return absl::OkStatus();
  }

  absl::StatusOr<uint64_t> size() override {
    struct stat info;
    if (::fstat(fd_, &info) != 0) return errno_status(errno, "stat", path_);
    return static_cast<uint64_t>(info.st_size);
  }

  absl::Status truncate(uint64_t size) override {
    return done(repeat_interrupted([&] { return ::ftruncate(fd_, static_cast<off_t>(size)); }), "truncate");
  }

  absl::Status preallocate(uint64_t size) override {
    const absl::StatusOr<uint64_t> now = this->size();
    if (!now.ok()) return now.status();
    if (*now == 0) disable_copy_on_write();
    // XFS wants free space for the whole range, even for what is allocated already.
    const uint64_t allocated = std::min(allocated_bytes().value_or(0), *now);
    const uint64_t from = allocated == *now ? *now : 0;
    if (from >= size) return absl::OkStatus();
    // On ext4, a call that fails takes all free space and keeps it.
    if (size > allocated && !may_fit(size - allocated)) return errno_status(ENOSPC, "fallocate", path_);
    absl::Status status = allocate(from, size - from);
    if (absl::IsResourceExhausted(status)) truncate(*now).IgnoreError();
    if (!absl::IsUnimplemented(status)) return status;
    // The file system can't reserve space: set the length at least.
    return *now >= size ? absl::OkStatus() : truncate(size);
  }

  void disable_copy_on_write() override {
    struct statfs disk{};
    if (::fstatfs(fd_, &disk) != 0 || disk.f_type != BTRFS_SUPER_MAGIC || size().value_or(1) != 0) return;
    // It also disables btrfs's checksums, without which the mirrors of a RAID can differ unnoticed.
    btrfs_ioctl_fs_info_args volume{};
    if (::ioctl(fd_, BTRFS_IOC_FS_INFO, &volume) != 0 || volume.num_devices != 1) return;
    int flags = 0;
    if (::ioctl(fd_, FS_IOC_GETFLAGS, &flags) != 0) return;
    flags |= FS_NOCOW_FL;
    ::ioctl(fd_, FS_IOC_SETFLAGS, &flags);
  }
  absl::Status allocate(uint64_t offset, uint64_t bytes) override { return fallocate(0, offset, bytes); }
  absl::Status punch_hole(uint64_t offset, uint64_t bytes) override {
    return fallocate(FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, bytes);
  }
  absl::StatusOr<uint64_t> allocated_bytes() override {
    constexpr uint64_t kBlockBytes = 512;  // of st_blocks
    struct stat info;
    if (::fstat(fd_, &info) != 0) return errno_status(errno, "stat", path_);
    return static_cast<uint64_t>(info.st_blocks) * kBlockBytes;
  }

  void preload() override {
    constexpr uint64_t kStepBytes = 4 << 20;
    const uint64_t end = size().value_or(0);
    advise(POSIX_FADV_SEQUENTIAL);
    std::string buffer;
    for (uint64_t at = 0; at < end; at += kStepBytes) {
      const uint64_t bytes = std::min(kStepBytes, end - at);
      if (is_cached(at, bytes)) continue;
      buffer.resize(bytes);
      if (!read_at(at, buffer.data(), bytes).ok()) return;  // each bad sector may take seconds
    }
  }

  absl::Status sync() override {
    return done(repeat_interrupted([&] { return ::fsync(fd_); }), "fsync");
  }
  absl::Status sync_data() override {
    return done(repeat_interrupted([&] { return ::fdatasync(fd_); }), "fdatasync");
  }

  absl::Status settle() override {
    RETURN_IF_ERROR(sync());
    // This is only advice: a file system in memory keeps its cache.
    advise(POSIX_FADV_DONTNEED);
    return absl::OkStatus();
  }

  // etcd takes an open file description (OFD) lock, or uses flock() where those aren't available. The two kinds don't
  // exclude each other, and a tool on the host may have what a member's sandbox lacks, so this takes both.
  absl::Status try_lock() override {
    const bool has_flock = try_flock();
    if (!has_flock && errno == EWOULDBLOCK) return locked_error();
    bool has_ofd_lock = try_ofd_lock({.l_type = F_WRLCK, .l_whence = SEEK_SET});
    const auto is_conflict = [] { return errno == EAGAIN || errno == EACCES; };
    if (!has_ofd_lock && is_conflict()) {
      ::flock(fd_, LOCK_UN);  // SMB maps both kinds to one, so the conflict may be with our own flock()
      has_ofd_lock = try_ofd_lock({.l_type = F_WRLCK, .l_whence = SEEK_SET});
      if (!has_ofd_lock) return locked_error();
    }
    if (!has_ofd_lock && !has_flock) return errno_status(errno, "lock", path_);
    has_lock_ = true;
    return absl::OkStatus();
  }

  absl::Status try_lock_shared(uint64_t offset) override {
    if (!try_ofd_lock({.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = static_cast<off_t>(offset), .l_len = 1}))
      return errno_status(errno, "lock", path_);
    has_lock_ = true;
    return absl::OkStatus();
  }

  absl::StatusOr<std::optional<uint64_t>> find_lock() override {
    struct flock found = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    const bool sees_ofd_locks = ::fcntl(fd_, F_OFD_GETLK, &found) == 0;
    if (sees_ofd_locks && found.l_type != F_UNLCK) return static_cast<uint64_t>(found.l_start);
    if (has_lock_) return std::nullopt;  // the test below would release it
    if (::flock(fd_, LOCK_SH | LOCK_NB) == 0 && ::flock(fd_, LOCK_UN) == 0) return std::nullopt;
    if (errno == EWOULDBLOCK) return uint64_t{0};
    if (sees_ofd_locks) return std::nullopt;
    return errno_status(errno, "look for locks of", path_);
  }

 private:
  absl::Status locked_error() const {
    return make_status(absl::StatusCode::kUnavailable, fmt::format("lock {}: file already locked", path_));
  }

  bool try_ofd_lock(struct flock range) const {
    return repeat_interrupted([&] { return ::fcntl(fd_, F_OFD_SETLK, &range); }) == 0;
  }

  // Retries while there are only shared locks, because find_lock() holds one for a moment.
  bool try_flock() const {
    constexpr int kAttempts = 100'000;
    for (int attempt = 0; attempt < kAttempts; ++attempt) {
      if (::flock(fd_, LOCK_EX | LOCK_NB) == 0) return true;
      if ((errno != EWOULDBLOCK && errno != EACCES) || ::flock(fd_, LOCK_SH | LOCK_NB) != 0) return false;
      ::flock(fd_, LOCK_UN);
      ::sched_yield();
    }
    errno = EWOULDBLOCK;
    return false;
  }

  void advise(int advice) const {
    if (env::optional_calls().fadvise) (void)::posix_fadvise(fd_, 0, 0, advice);
  }

  bool is_cached(uint64_t offset, size_t bytes) const {
    if (!env::optional_calls().mincore) return false;
    void* const map = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, fd_, static_cast<off_t>(offset));
    if (map == MAP_FAILED) return false;
    std::vector<unsigned char> pages((bytes - 1) / static_cast<size_t>(::getpagesize()) + 1);
    const bool is_known = ::mincore(map, bytes, pages.data()) == 0;
    ::munmap(map, bytes);
    return is_known && std::ranges::all_of(pages, [](unsigned char state) { return (state & 1) != 0; });
  }

  absl::Status read_error(int error) const {
    const absl::Status status = errno_status(error, "read", path_);
    return error == EIO ? absl::DataLossError(status.message()) : status;
  }

  // O_DIRECT needs an aligned offset, length and buffer.
  absl::StatusOr<size_t> read_directly(uint64_t offset, char* buffer, size_t size) {
    struct alignas(4096) Block {
      char bytes[4096];
    };
    const size_t skipped = offset % sizeof(Block), count = (skipped + size + sizeof(Block) - 1) / sizeof(Block);
    const auto blocks = std::make_unique_for_overwrite<Block[]>(count);
    const ssize_t n = repeat_interrupted(
        [&] { return ::pread(fd_, blocks.get(), count * sizeof(Block), static_cast<off_t>(offset - skipped)); });
    if (n < 0 && errno == EINVAL && ::fcntl(fd_, F_SETFL, 0) == 0) {  // this file system has other requirements
      is_direct_ = false;
      return read_at(offset, buffer, size);
    }
    if (n < 0) return read_error(errno);
    size = std::min(size, std::max(static_cast<size_t>(n), skipped) - skipped);
    std::copy_n(reinterpret_cast<const char*>(blocks.get()) + skipped, size, buffer);
    return size;
  }

  bool may_fit(uint64_t bytes) const {
    struct statvfs disk;
    if (::fstatvfs(fd_, &disk) != 0 || disk.f_blocks == 0) return true;
    return bytes <= (::geteuid() == 0 ? disk.f_bfree : disk.f_bavail) * disk.f_frsize;
  }

  absl::Status fallocate(int mode, uint64_t offset, uint64_t bytes) {
    const int result = repeat_interrupted(
        [&] { return ::fallocate(fd_, mode, static_cast<off_t>(offset), static_cast<off_t>(bytes)); });
    if (result != 0 && (errno == EOPNOTSUPP || errno == ENOSYS)) return absl::UnimplementedError("fallocate " + path_);
    return done(result, "fallocate");
  }

  // Frees the space of a removed file in steps. All at once, it can delay the WAL's fsyncs for hundreds of
  // milliseconds.
  void shrink_if_removed() {
    struct stat info;
    if (::fstat(fd_, &info) != 0 || info.st_nlink != 0 || info.st_size <= kShrinkStepBytes) return;
    // The kernel grants a write lease only if nobody else has the file open.
    if (::fcntl(fd_, F_SETLEASE, F_WRLCK) != 0) return;
    ::fcntl(fd_, F_SETLEASE, F_UNLCK);
    // Otherwise, a crash could bring the name back with a part of the data.
    if (!PosixFileSystem().sync_directory(std::filesystem::path(path_).parent_path() / ".").ok()) return;
    for (off_t size = info.st_size - kShrinkStepBytes; size > 0; size -= kShrinkStepBytes)
      if (::ftruncate(fd_, size) != 0) return;
  }

  absl::Status done(int result, std::string_view operation) {
    return result == 0 ? absl::OkStatus() : errno_status(errno, operation, path_);
  }

  const int fd_;
  const std::string path_;
  bool is_direct_;
  bool has_lock_ = false;
};

int flags_of(env::OpenMode mode) {
  switch (mode) {
    case env::OpenMode::read:
    case env::OpenMode::read_uncached:
      return O_RDONLY;
    case env::OpenMode::read_write:
      return O_RDWR;
    case env::OpenMode::create:
      return O_RDWR | O_CREAT | O_EXCL;
    case env::OpenMode::create_or_open:
      return O_RDWR | O_CREAT;
  }
  return O_RDONLY;
}

bool has_dangling_link(std::string path) {
  struct stat info{};
  while (::lstat(path.c_str(), &info) != 0 && env::parent_of(path) != path) path = env::parent_of(path);
  return S_ISLNK(info.st_mode) && ::stat(path.c_str(), &info) != 0;
}

// Converts the error of a path lookup. What lies behind a dangling link isn't known to be missing.
absl::Status lookup_error(int error, std::string_view operation, const std::string& path) {
  if (error != ENOENT || !has_dangling_link(path)) return errno_status(error, operation, path);
  return absl::UnknownError(
      fmt::format("{} {}: a symbolic link has no target; is its volume mounted?", operation, path));
}

absl::StatusOr<struct stat> stat_of(const std::string& path) {
  struct stat info;
  if (::stat(path.c_str(), &info) != 0) return lookup_error(errno, "stat", path);
  return info;
}

}  // namespace

absl::Status errno_status(int error, std::string_view operation, std::string_view path) {
  char text[128];
  return make_status(code_of(error),
                     fmt::format("{} {}: {}", operation, path, ::strerror_r(error, text, sizeof(text))));
}

absl::StatusOr<std::unique_ptr<env::File>> PosixFileSystem::open(const std::string& path, env::OpenMode mode) {
  const int fd = repeat_interrupted([&] { return ::open(path.c_str(), flags_of(mode) | O_CLOEXEC, kFileMode); });
  if (fd < 0) return lookup_error(errno, "open", path);
  const bool is_direct = mode == env::OpenMode::read_uncached && ::fcntl(fd, F_SETFL, O_DIRECT) == 0;
  return std::make_unique<PosixFile>(fd, path, is_direct);
}

absl::Status PosixFileSystem::rename(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return errno_status(errno, "rename", fmt::format("{} to {}", from, to));
  return absl::OkStatus();
}

absl::Status PosixFileSystem::link(const std::string& from, const std::string& to) {
  if (::link(from.c_str(), to.c_str()) != 0) return errno_status(errno, "link", fmt::format("{} to {}", from, to));
  return absl::OkStatus();
}

absl::Status PosixFileSystem::remove(const std::string& path) {
  std::error_code ignored;
  absl::StatusOr<std::unique_ptr<env::File>> file;  // frees the space when it is closed
  if (std::filesystem::is_regular_file(path, ignored)) file = open(path, env::OpenMode::read_write);
  if (::remove(path.c_str()) != 0) return errno_status(errno, "remove", path);
  return absl::OkStatus();
}

absl::Status PosixFileSystem::remove_all(const std::string& path) {
  std::error_code error;
  std::filesystem::remove_all(path, error);
  if (error && error.value() != ENOENT && error.value() != ENOTDIR) return errno_status(error.value(), "remove", path);
  return absl::OkStatus();
}

absl::Status write_private_file(const std::string& path, std::string_view bytes) {
  struct stat info{};
  const bool is_stream = names_a_descriptor(path) || (::stat(path.c_str(), &info) == 0 && !S_ISREG(info.st_mode));
  std::string written = is_stream ? path : path + ".XXXXXX";
  const int descriptor = is_stream ? ::open(path.c_str(), O_WRONLY | O_CLOEXEC) : ::mkostemp(written.data(), O_CLOEXEC);
  if (descriptor < 0) return errno_status(errno, "open", path);
  absl::Status status = write_all(descriptor, bytes, path);
  if (status.ok() && !is_stream && ::fsync(descriptor) != 0) status = errno_status(errno, "fsync", path);
  ::close(descriptor);
  if (is_stream) return status;
  PosixFileSystem files;
  if (status.ok()) status = files.rename(written, path);
  if (!status.ok()) ::unlink(written.c_str());
  const size_t slash = path.rfind('/');
  return status.ok() ? files.sync_directory(slash == std::string::npos ? "." : path.substr(0, slash + 1)) : status;
}

absl::Status PosixFileSystem::create_directories(const std::string& path) {
  for (size_t end = path.find('/', 1); !path.empty(); end = path.find('/', end + 1)) {
    const std::string part = path.substr(0, end);
    if (::mkdir(part.c_str(), kDirectoryMode) != 0 && errno != EEXIST) {
      const int error = errno;
      // mkdir may fail in a read-only parent although `part` exists. That is no error.
      const absl::StatusOr<struct stat> info = stat_of(part);
      if (!info.ok()) return errno_status(error, "mkdir", part);
    }
    if (end == std::string::npos) break;
  }
  const absl::StatusOr<bool> made = is_directory(path);
  if (!made.ok()) return made.status();
  return *made ? absl::OkStatus() : errno_status(EEXIST, "mkdir", path);
}

absl::Status PosixFileSystem::sync_directory(const std::string& path) {
  const int fd = repeat_interrupted([&] { return ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC); });
  if (fd < 0) return lookup_error(errno, "open", path);
  const int result = repeat_interrupted([&] { return ::fsync(fd); });
  const int error = errno;
  ::close(fd);
  return result == 0 ? absl::OkStatus() : errno_status(error, "fsync", path);
}

absl::StatusOr<std::vector<std::string>> PosixFileSystem::list(const std::string& path) {
  DIR* directory = ::opendir(path.c_str());
  if (directory == nullptr) return lookup_error(errno, "list", path);
  std::vector<std::string> names;
  errno = 0;
  while (const dirent* entry = ::readdir(directory)) {
    const std::string_view name = entry->d_name;
    if (name != "." && name != "..") names.emplace_back(name);
    errno = 0;
  }
  const int error = errno;
  ::closedir(directory);
  if (error != 0) return errno_status(error, "list", path);
  std::sort(names.begin(), names.end());
  return names;
}

absl::StatusOr<bool> PosixFileSystem::exists(const std::string& path) {
  const absl::StatusOr<struct stat> info = stat_of(path);
  if (absl::IsNotFound(info.status())) return false;
  if (!info.ok()) return info.status();
  return true;
}

absl::StatusOr<bool> PosixFileSystem::is_directory(const std::string& path) {
  const absl::StatusOr<struct stat> info = stat_of(path);
  if (absl::IsNotFound(info.status())) return false;
  if (!info.ok()) return info.status();
  return S_ISDIR(info->st_mode);
}

absl::StatusOr<env::DiskSpace> PosixFileSystem::disk_space(const std::string& path) {
  struct statvfs space{};
  if (statvfs(path.c_str(), &space) != 0) return errno_status(errno, "statvfs", path);
  return env::DiskSpace{uint64_t{space.f_blocks} * space.f_frsize, uint64_t{space.f_bavail} * space.f_frsize};
}

namespace {

constexpr int kEntriesMax = 10'000;

// Returns the fields of the line of /etc/passwd or /etc/group with this ID. getpwuid() would load modules.
std::vector<std::string> account_of(const char* path, const std::string& id) {
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);)
    if (std::vector<std::string> fields = absl::StrSplit(line, ':'); fields.size() >= 4 && fields[2] == id)
      return fields;
  return {};
}

std::string user_name(uid_t user) {
  const auto account = account_of("/etc/passwd", std::to_string(user));
  return account.empty() ? std::to_string(user) : account[0];
}

// "user:group", as chown takes it, with the user's login group.
std::string user_and_group(uid_t user) {
  const auto account = account_of("/etc/passwd", std::to_string(user));
  if (account.empty()) return std::to_string(user);
  const auto group = account_of("/etc/group", account[3]);
  return group.empty() ? account[0] : fmt::format("{}:{}", account[0], group[0]);
}

std::optional<uid_t> owner_of(const std::filesystem::path& path) {
  struct stat info;
  if (::lstat(path.c_str(), &info) != 0) return std::nullopt;
  return info.st_uid;
}

std::string explain(const std::filesystem::path& path, uid_t owner, uid_t user) {
  return fmt::format("{} belongs to user {}, but this process runs as user {}", path.string(), user_name(owner),
                     user_name(user));
}

}  // namespace

std::string explain_file_owner(const std::string& directory, uid_t user) {
  if (user == 0) return "";
  std::error_code error;
  const std::filesystem::path wanted = std::filesystem::absolute(directory, error).lexically_normal();
  std::filesystem::path path = wanted;
  std::optional<uid_t> owner = owner_of(path);
  while (!owner && path.has_relative_path()) {
    path = path.parent_path();
    owner = owner_of(path);
  }
  if (!owner) return "";
  if (path != wanted) {
    if (*owner == user) return "";
    return fmt::format("{}; to create the directory, run: install -d -m 700 -o {} {}", explain(path, *owner, user),
                       user_name(user), wanted.string());
  }
  const std::string command =
      fmt::format("; to change that, run: chown -R {} {}", user_and_group(user), wanted.string());
  if (*owner != user) return explain(path, *owner, user) + command;
  std::filesystem::recursive_directory_iterator entry(
      wanted, std::filesystem::directory_options::skip_permission_denied, error);
  for (int i = 0; i < kEntriesMax && !error && entry != std::filesystem::recursive_directory_iterator(); ++i) {
    owner = owner_of(entry->path());
    if (owner && *owner != user) return explain(entry->path(), *owner, user) + command;
    entry.increment(error);
  }
  return "";
}

}  // namespace holdfast::os
