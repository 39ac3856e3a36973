// These functions name, list and select the segment files of the write-ahead log, and SegmentPreparer creates the next
// one in advance. settle_tail() makes sure that reading the last segment returns what is on the disk.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/types.h"
#include "env/file_system.h"

namespace holdfast::wal {

// Name of a segment file (WAL-01).
struct SegmentName {
  uint64_t sequence = 0;
  Index first_index;  // index of the first entry that the segment may contain

  std::string text() const;  // {sequence:016x}-{first index:016x}.wal
  bool operator==(const SegmentName&) const = default;
};
std::optional<SegmentName> parse_segment_name(std::string_view name);

struct LockedSegment {
  SegmentName name;
  std::unique_ptr<env::File> file;
};

// Returns the segments in `directory`, in order. Ignores other files, with a warning unless they end in .tmp. Returns
// Fault::file_not_found if there are no segments.
absl::StatusOr<std::vector<SegmentName>> list_segments(env::FileSystem& files, Logger& logger,
                                                       const std::string& directory);
// Wal::rewrite() appends this to the names of the old segments. They may still have the only copy of an entry, until
// the database is known to be intact.
inline constexpr std::string_view kReplacedSuffix = ".replaced";
// Not a segment, but at home in a separate WAL directory (startup/start_plan.h).
inline constexpr std::string_view kDataVolumeFile = "data-volume";
// Returns those segments in order, without the suffix. After an error, the result is empty.
std::vector<SegmentName> list_replaced_segments(env::FileSystem& files, const std::string& directory);
// Drops the segments before the last gap in the sequence. They aren't needed: a power failure can bring back some of
// the purged segments, but not all.
std::vector<SegmentName> newest_run(std::vector<SegmentName> segments);
// Returns the segments from the last one that may contain `index` on. Errors: Fault::file_not_found,
// Fault::not_continuous.
absl::StatusOr<std::vector<SegmentName>> segments_from(env::FileSystem& files, Logger& logger,
                                                       const std::string& directory, Index index);

// Makes sure that reading the last segment returns what is on the disk (env::File::settle). Call it before reading a
// WAL that another process has written: only its last segment can contain bytes of a failed fsync. Returns
// Fault::file_not_found if there are no segments.
absl::Status settle_tail(env::FileSystem& files, Logger& logger, const std::string& directory);

// True if the disk is nearly full (less than twice DiskSpace::low_bytes() is free). Files should then be reused instead
// of deleted or truncated: another process may take the released space, or it may be reserved for root.
bool is_short_of_space(env::FileSystem& files, const std::string& directory);
// Overwrites everything from `offset` on with zeros. The file keeps its space. Doesn't sync.
absl::Status zero_from(env::File& file, uint64_t offset);

// Creates the next segment in advance: under a temporary name ("0.tmp" or "1.tmp"), with full length, and locked
// (WAL-13). Thread-safe: one thread calls prepare(), the WAL's thread the other methods. Shared by the Wal and the
// executor that runs prepare().
class SegmentPreparer {
 public:
  SegmentPreparer(env::FileSystem& files, std::string directory, uint64_t segment_bytes)
      : files_(files), directory_(std::move(directory)), segment_bytes_(segment_bytes) {}

  // Creates the file unless it exists already. After an error the next call tries again.
  absl::Status prepare();
  // True if there is no need to call prepare(): the file exists or is being created, or close() was called.
  bool ready() const;
  // True if a prepared file is available right now. Unlike ready(), false while prepare() runs.
  bool has_file() const;

  struct Prepared {
    std::unique_ptr<env::File> file;
    std::string path;
    uint64_t reserved_bytes = 0;  // preallocated disk space; 0 if the disk had too little for a whole segment
  };
  // Returns the prepared file, or creates it if there is none, even if the disk has too little free space for all of
  // it. Waits if prepare() is running.
  absl::StatusOr<Prepared> take();
  // Removes the prepared file, unless is_short_of_space(). Later calls of prepare() do nothing.
  void close();

 private:
  enum class Space : uint8_t { required, optional };
  absl::Status reuse(const std::string& leftover) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status make(Space space) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  env::FileSystem& files_;
  const std::string directory_;
  const uint64_t segment_bytes_;

  mutable Mutex mutex_;  // held while a file is created, so that take() waits for it
  std::optional<Prepared> prepared_ ABSL_GUARDED_BY(mutex_);
  uint64_t made_ ABSL_GUARDED_BY(mutex_) = 0;
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::wal
