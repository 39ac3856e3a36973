// LogFile appends lines to a file that only its owner can read, and rotates it as etcd's lumberjack does (TLS-13,
// F-086, F-087). Not thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "env/clock.h"

namespace holdfast::os {

// Writes all of `bytes` and advances the view, so that after an error it holds the unwritten rest. If a non-blocking
// descriptor is full, waits for it, and fails after `timeout_ms` without progress (-1: no limit). `name` identifies the
// file in error messages.
absl::Status write_all(int descriptor, std::string_view& bytes, std::string_view name, int timeout_ms = -1);

// When to rotate the log file, and how long to keep the rotated files ("backups").
struct RotationSettings {
  uint64_t size_bytes_max = 100 << 20;
  int64_t age_days_max = 0;  // 0: no limit
  int64_t backups_max = 0;   // 0: no limit
  bool local_time = false;   // time zone in the names of backups; otherwise UTC
  bool compress = false;     // backups, with gzip
};

class LogFile {
 public:
  // Creates the file if it is missing, and gives it the mode 0600 if this user owns it. With `rotation`, also creates
  // its directory, and renames the file before a line would make it too large: name.log becomes
  // name-2006-01-02T15-04-05.000.log. Pipes and devices are never renamed. `clock` must outlive the result.
  static absl::StatusOr<std::unique_ptr<LogFile>> open(std::string path, std::optional<RotationSettings> rotation,
                                                       const env::Clock& clock);
  ~LogFile();
  LogFile(const LogFile&) = delete;
  LogFile& operator=(const LogFile&) = delete;

  // Writes whole lines, and removes from `lines` what has been written. After an error, the caller may pass the rest
  // again. If only the rotation fails, all lines are still written, but the error is returned. If another process has
  // moved the file away, continues in a new one. `timeout_ms` is for a pipe, as in write_all().
  absl::Status append(std::string_view& lines, int timeout_ms = -1);
  // Does nothing for pipes and devices.
  absl::Status sync();

 private:
  LogFile(std::string path, std::optional<RotationSettings> rotation, const env::Clock& clock);
  absl::Status reopen();
  bool was_moved() const;
  absl::Status rotate(const RotationSettings& rotation);
  void remove_old_backups(const RotationSettings& rotation) const;

  const std::string path_;
  const std::optional<RotationSettings> rotation_;
  const env::Clock& clock_;
  int descriptor_ = -1;
  bool is_regular_ = false;
  uint64_t size_ = 0;        // since it was opened or rotated
  bool is_in_line_ = false;  // the last write ended in the middle of a line
};

}  // namespace holdfast::os
