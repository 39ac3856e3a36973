#include "os/log_file.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "fmt/format.h"
#include "os/posix_file_system.h"

namespace holdfast::os {

namespace {

constexpr mode_t kPrivateMode = 0600;

// Writes `path`.gz and fsyncs it. Returns false, and leaves no such file, if that fails.
bool compress_file(const std::string& path) {
  const std::string target = path + ".gz";
  std::ifstream source(path, std::ios::binary);
  const int descriptor = source ? ::open(target.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kPrivateMode) : -1;
  if (descriptor < 0) return false;
  gzFile zipped = gzdopen(descriptor, "wb");
  bool good = zipped != nullptr;
  std::vector<char> buffer(64 << 10);
  while (good && source) {
    const std::streamsize size = source.read(buffer.data(), std::ssize(buffer)).gcount();
    good = !source.bad() && gzwrite(zipped, buffer.data(), static_cast<unsigned>(size)) == size;
  }
  good = good && gzflush(zipped, Z_FINISH) == Z_OK && ::fsync(descriptor) == 0;
  good = (zipped != nullptr ? gzclose(zipped) : ::close(descriptor)) == 0 && good;
  if (!good) ::unlink(target.c_str());
  return good;
}

// Returns a time in the format of the backups' names: "2006-01-02T15-04-05.000".
std::string backup_time(int64_t unix_nanoseconds, bool local) {
  const time_t seconds = unix_nanoseconds / 1'000'000'000;
  std::tm parts{};
  local ? localtime_r(&seconds, &parts) : gmtime_r(&seconds, &parts);
  return fmt::format("{:04}-{:02}-{:02}T{:02}-{:02}-{:02}.{:03}", parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday,
                     parts.tm_hour, parts.tm_min, parts.tm_sec, unix_nanoseconds / 1'000'000 % 1000);
}

// Returns the day in a backup's name, as days since the epoch; nothing if `name` isn't a backup of `path`.
std::optional<int64_t> day_of_backup(const std::filesystem::path& path, const std::string& name) {
  const std::string prefix = path.stem().string() + "-", extension = path.extension();
  std::tm parts{};
  const char* rest =
      name.starts_with(prefix) ? strptime(name.c_str() + prefix.size(), "%Y-%m-%dT%H-%M-%S.", &parts) : nullptr;
  constexpr size_t kMillisecondDigits = 3;
  if (rest == nullptr || std::string_view(rest).size() < kMillisecondDigits) return std::nullopt;
  const std::string_view ending = rest + kMillisecondDigits;
  if (ending != extension && ending != extension + ".gz") return std::nullopt;
  return timegm(&parts) / 86'400;
}

}  // namespace

absl::Status write_all(int descriptor, std::string_view& bytes, std::string_view name, int timeout_ms) {
  while (!bytes.empty()) {
    const ssize_t written = ::write(descriptor, bytes.data(), bytes.size());
    if (written >= 0) {
      bytes.remove_prefix(static_cast<size_t>(written));
    } else if (errno == EAGAIN) {
      pollfd wait{descriptor, POLLOUT, 0};
      if (::poll(&wait, 1, timeout_ms) == 0) return errno_status(EAGAIN, "write", name);
    } else if (errno != EINTR) {
      return errno_status(errno, "write", name);
    }
  }
  return absl::OkStatus();
}

LogFile::LogFile(std::string path, std::optional<RotationSettings> rotation, const env::Clock& clock)
    : path_(std::move(path)), rotation_(rotation), clock_(clock) {}

LogFile::~LogFile() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

absl::StatusOr<std::unique_ptr<LogFile>> LogFile::open(std::string path, std::optional<RotationSettings> rotation,
                                                       const env::Clock& clock) {
  std::error_code ignored;
  if (rotation) std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
  std::unique_ptr<LogFile> file(new LogFile(std::move(path), rotation, clock));
  RETURN_IF_ERROR(file->reopen());
  // A crash on a full disk may have left half a line.
  if (char last = '\n';
      file->size_ > 0 && std::ifstream(file->path_).seekg(-1, std::ios::end).get(last) && last != '\n') {
    std::string_view end_of_line = "\n";
    write_all(file->descriptor_, end_of_line, file->path_).IgnoreError();
  }
  return file;
}

// Keeps the former file if that fails.
absl::Status LogFile::reopen() {
  constexpr int kFlags = O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK;
  int descriptor = ::open(path_.c_str(), O_WRONLY | kFlags, kPrivateMode);
  if (descriptor < 0 && errno == ENXIO)
    descriptor = ::open(path_.c_str(), O_RDWR | kFlags, kPrivateMode);  // a pipe whose reader comes later
  if (descriptor < 0) return errno_status(errno, "open", path_);
  if (descriptor_ >= 0) ::close(descriptor_);
  descriptor_ = descriptor;
  struct stat info{};
  is_regular_ = ::fstat(descriptor_, &info) == 0 && S_ISREG(info.st_mode);
  if (is_regular_ && !names_a_descriptor(path_)) ::fchmod(descriptor_, kPrivateMode);
  size_ = is_regular_ ? static_cast<uint64_t>(info.st_size) : 0;
  return absl::OkStatus();
}

bool LogFile::was_moved() const {
  struct stat own{}, named{};
  return is_regular_ && ::fstat(descriptor_, &own) == 0 &&
         (::stat(path_.c_str(), &named) != 0 || named.st_ino != own.st_ino);
}

absl::Status LogFile::append(std::string_view& lines, int timeout_ms) {
  absl::Status rotated;
  if (!is_in_line_ && was_moved()) rotated = reopen();
  while (!lines.empty()) {
    std::string_view part = lines;
    if (rotation_ && size_ + lines.size() > rotation_->size_bytes_max) {
      part = lines.substr(0, std::min(lines.find('\n'), lines.size() - 1) + 1);
      if (size_ > 0 && !is_in_line_ && size_ + part.size() > rotation_->size_bytes_max)
        rotated.Update(rotate(*rotation_));
    }
    const size_t before = part.size();
    const absl::Status status = write_all(descriptor_, part, path_, timeout_ms);
    const size_t written = before - part.size();
    if (written > 0) is_in_line_ = lines[written - 1] != '\n';
    size_ += written;
    lines.remove_prefix(written);
    RETURN_IF_ERROR(status);
  }
  return rotated;
}

absl::Status LogFile::sync() {
  return !is_regular_ || ::fdatasync(descriptor_) == 0 ? absl::OkStatus() : errno_status(errno, "fdatasync", path_);
}

// If that fails, the file grows, and the next attempt comes after the same number of bytes.
absl::Status LogFile::rotate(const RotationSettings& rotation) {
  size_ = 0;
  const std::filesystem::path path(path_);
  const std::string backup =
      path.parent_path() / fmt::format("{}-{}{}", path.stem().string(),
                                       backup_time(clock_.unix_nanoseconds(), rotation.local_time),
                                       path.extension().string());
  std::error_code error;
  if (!is_regular_ || names_a_descriptor(path_) || std::filesystem::exists(backup, error)) return absl::OkStatus();
  RETURN_IF_ERROR(sync());
  PosixFileSystem files;
  RETURN_IF_ERROR(files.rename(path_, backup));
  RETURN_IF_ERROR(reopen());
  const bool is_compressed = rotation.compress && compress_file(backup);
  RETURN_IF_ERROR(files.sync_directory(path.has_parent_path() ? path.parent_path() : "."));
  if (is_compressed) RETURN_IF_ERROR(files.remove(backup));
  remove_old_backups(rotation);
  return absl::OkStatus();
}

void LogFile::remove_old_backups(const RotationSettings& rotation) const {
  const std::filesystem::path path(path_), directory = path.has_parent_path() ? path.parent_path() : ".";
  std::vector<std::pair<std::string, int64_t>> backups;  // sorted by name, they are sorted by time
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; at != end; at.increment(error))
    if (const auto day = day_of_backup(path, at->path().filename())) backups.emplace_back(at->path(), *day);
  std::ranges::sort(backups);
  const int64_t today = clock_.unix_nanoseconds() / 86'400'000'000'000;
  int64_t newer = std::ssize(backups);
  for (const auto& [name, day] : backups) {
    const bool too_many = --newer >= rotation.backups_max && rotation.backups_max > 0;
    if (too_many || (rotation.age_days_max > 0 && today - day > rotation.age_days_max)) ::unlink(name.c_str());
  }
}

}  // namespace holdfast::os
