// The file system interface: all file and directory operations that Holdfast uses. File is an open file, and
// read_file() reads a whole file.
//
// What survives a crash:
//  - written bytes, only after sync() or sync_data() of the file has returned OK;
//  - a created, renamed or removed name, only after sync_directory() of its parent has returned OK.
// After a failed fsync, the bytes written since the last successful one are in an unknown state: the caller must
// terminate the process.
//
// Paths are strings, separated by '/'. All methods are thread-safe, but only one thread at a time may use a File.
// Errors: NotFound, AlreadyExists, ResourceExhausted (ENOSPC, EDQUOT), PermissionDenied, DataLoss (only for EIO from a
// read, because DataLoss can make the member repair its data), Unavailable (lock held by another process), otherwise
// Unknown. The message contains the operation, the path and errno's text. A dangling symbolic link in the path gives
// Unknown instead of NotFound, because its volume may not be mounted yet.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::env {

class File {
 public:
  virtual ~File() = default;  // closes the file without a sync

  // Reads up to `size` bytes at `offset` into `buffer`. Returns the number of bytes read, which is lower only at the
  // end of the file.
  virtual absl::StatusOr<size_t> read_at(uint64_t offset, char* buffer, size_t size) = 0;
  // Writes all of `data` at `offset` and extends the file if needed. After an error, any part may have been written.
  virtual absl::Status write_at(uint64_t offset, std::string_view data) = 0;
  virtual absl::StatusOr<uint64_t> size() = 0;
  virtual absl::Status truncate(uint64_t size) = 0;
  // Reserves space up to `size` and extends the file to this length. New bytes read as zero. After
  // ResourceExhausted, the file has its former length and no space beyond it.
  virtual absl::Status preallocate(uint64_t size) = 0;
  // Asks the file system to overwrite this file in place, so that reserved space suffices on a full disk. It affects only
  // an empty file on btrfs. preallocate() includes it.
  virtual void disable_copy_on_write() {}
  // Reserves space for this range, and extends the file if needed. Unimplemented if the file system can't.
  virtual absl::Status allocate(uint64_t offset, uint64_t bytes) { return absl::UnimplementedError("fallocate"); }
  // Frees the space of this range, which then reads as zero. Unimplemented if the file system can't.
  virtual absl::Status punch_hole(uint64_t offset, uint64_t bytes) { return absl::UnimplementedError("fallocate"); }
  // The disk space that the file occupies.
  virtual absl::StatusOr<uint64_t> allocated_bytes() { return size(); }
  // Reads the parts of the file that aren't in the page cache, sequentially. It affects only the speed.
  virtual void preload() {}
  virtual absl::Status sync() = 0;       // fsync
  virtual absl::Status sync_data() = 0;  // fdatasync
  // Syncs the file, then drops its cached pages, so that reads return what is on the disk. After a failed sync the
  // cache may contain bytes that aren't on the disk and that no later sync writes. Call it before reading a file whose
  // previous writer may have exited after a failed fsync.
  virtual absl::Status settle() { return sync(); }
  // Takes an exclusive lock, which is released with the File. Returns Unavailable if it is held elsewhere.
  virtual absl::Status try_lock() = 0;
  // Takes a shared lock on one byte, which may lie beyond the end of the file. This and find_lock() work on read-only
  // mounts too.
  virtual absl::Status try_lock_shared(uint64_t offset) { return absl::OkStatus(); }
  // If another File, in any process, holds an exclusive lock on this file, returns the offset of its first locked byte.
  virtual absl::StatusOr<std::optional<uint64_t>> find_lock() { return std::nullopt; }
};

enum class OpenMode : uint8_t {
  read,           // must exist
  read_uncached,  // like `read`, but bypasses the page cache if the file system can (O_DIRECT)
  read_write,     // must exist
  create,         // read and write; must not exist
  create_or_open  // read and write
};

struct DiskSpace {
  uint64_t total_bytes = 0;
  uint64_t available_bytes = 0;  // to this process

  // A disk with less available space than this counts as full: 64 MiB, or 5 % of a small one.
  uint64_t low_bytes() const { return std::min<uint64_t>(64 << 20, total_bytes / 20); }
  // True if at least 1 GiB is available. A member with very little data then preallocates less space for its WAL and
  // database (docs/decisions/0105).
  bool has_ample_space() const { return available_bytes >= uint64_t{1} << 30; }
};

class FileSystem {
 public:
  virtual ~FileSystem() = default;

  virtual absl::StatusOr<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) = 0;  // files get 0600
  virtual absl::Status rename(const std::string& from, const std::string& to) = 0;                 // replaces `to`
  // Gives a file the second name `to`, which must not exist. Fails on file systems without hard links.
  virtual absl::Status link(const std::string& from, const std::string& to) { return absl::UnimplementedError(to); }
  virtual absl::Status remove(const std::string& path) = 0;              // a file or an empty directory
  virtual absl::Status remove_all(const std::string& path) = 0;          // OK if absent
  virtual absl::Status create_directories(const std::string& path) = 0;  // 0700; OK if present
  virtual absl::Status sync_directory(const std::string& path) = 0;
  virtual absl::StatusOr<std::vector<std::string>> list(const std::string& path) = 0;  // names, sorted
  virtual absl::StatusOr<bool> exists(const std::string& path) = 0;
  virtual absl::StatusOr<bool> is_directory(const std::string& path) = 0;
  // Returns the space of the disk that contains `path`. Unimplemented if this file system has no limit.
  virtual absl::StatusOr<DiskSpace> disk_space(const std::string& path) { return absl::UnimplementedError(path); }
};

// Like File::write_at(), but syncs after each 2 MiB of the file. For large files: one sync at the end would occupy the
// disk for seconds, and delay the WAL's fsyncs.
absl::Status write_gradually(File& file, uint64_t offset, std::string_view data);

// Returns the directory that contains `path`.
std::string parent_of(std::string_view path);

// Like FileSystem::list(), but a missing directory is empty.
absl::StatusOr<std::vector<std::string>> list_if_present(FileSystem& files, const std::string& path);

// Renames a file, and syncs the directory of `to`.
absl::Status rename_durably(FileSystem& files, const std::string& from, const std::string& to);

// Replaces a small file atomically and durably, by way of `path` + ".tmp".
absl::Status replace_file(FileSystem& files, const std::string& path, std::string_view bytes);

// Reads a whole file. Returns ResourceExhausted if it is larger than `limit_bytes`.
absl::StatusOr<std::string> read_file(FileSystem& fs, const std::string& path, uint64_t limit_bytes);

// A hint file holds a job's progress, whose loss is harmless. It is overwritten in place and without fsync, so it has a
// checksum. Reading returns an empty string if the file is missing, corrupt or larger than `limit_bytes`.
absl::Status write_hint_file(FileSystem& files, const std::string& path, std::string_view body);
std::string read_hint_file(FileSystem& files, const std::string& path, uint64_t limit_bytes);

}  // namespace holdfast::env
