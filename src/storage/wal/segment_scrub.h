// SegmentScrub verifies one segment of a WAL in steps, bypassing the page cache. The WAL may be in use. One thread at a
// time, which may block on the disk.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "wal/decoder.h"
#include "wal/sync_point.h"

namespace holdfast::wal {

class SegmentScrub {
 public:
  // Opens the first segment whose sequence number is at least `sequence`, or returns null if there is none. The last
  // segment is verified up to the witness (sync_point.h), because later records may be incomplete.
  static absl::StatusOr<std::unique_ptr<SegmentScrub>> open(env::FileSystem& files, const std::string& directory,
                                                            const std::string& witness_path, uint64_t sequence);
  // The same, for a caller that knows the `end` of what has been written.
  static absl::StatusOr<std::unique_ptr<SegmentScrub>> open(env::FileSystem& files, const std::string& directory,
                                                            Position end, uint64_t sequence);
  uint64_t sequence() const { return sequence_; }
  const std::string& path() const { return path_; }
  uint64_t last_sequence() const { return last_sequence_; }  // of the WAL, when this segment was opened
  // Verifies about `bytes` more. Returns true at the end of the segment. Errors: Fault::corrupt, or an I/O error.
  absl::StatusOr<bool> step(size_t bytes);

 private:
  std::string path_;
  uint64_t sequence_ = 0, last_sequence_ = 0;
  uint64_t end_ = 0;                               // the offset up to which records are expected
  std::vector<std::unique_ptr<env::File>> files_;  // the segment, and the next one, which has its final CRC
  std::unique_ptr<Decoder> decoder_;
};

}  // namespace holdfast::wal
