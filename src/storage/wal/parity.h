// Parity keeps one bad sector from passing for an interrupted write at the end of the WAL (docs/decisions/0115).
//
// The third record of a segment is a crc record whose data, which etcd ignores, contains two slots. Each batch of
// records overwrites the older slot before its fsync:
//
//   slot = begin:8 end:8 checksum:8 sync_point padding parity
//
// `begin` is the start of the block in which the batch begins, and `parity` is the XOR of the blocks up to `end`. It
// restores up to kBlockBytes of adjacent sectors, and `checksum` finds them. The sync point is the one before the batch.
// So if a batch is incomplete and can't be restored, more than one block is missing, and its fsync hasn't returned.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "env/file_system.h"
#include "wal/record.h"
#include "wal/sync_point.h"

namespace holdfast::wal {

inline constexpr uint64_t kBlockBytes = 4096;  // the largest physical sector
inline constexpr uint64_t kSlotsEnd = 5 * kBlockBytes;

// Follows what is written to a segment with slots. Not thread-safe.
class ParityWriter {
 public:
  // Appends the record with the slots to `header`, which must hold the segment's first two records.
  static ParityWriter begin_segment(RecordWriter& header);
  // Continues a segment whose records are durable up to `end`. Their last block is the first batch. Returns nullopt if
  // the segment has no slots.
  static absl::StatusOr<std::optional<ParityWriter>> resume(env::File& segment, uint64_t end);

  // Call it with all bytes that are written to the segment, in order.
  void add(std::string_view bytes);
  // Writes the slot for the bytes since the last call, if there are any. `point` must be durable.
  absl::Status end_batch(env::File& segment, const SyncPoint& point);

 private:
  uint64_t begin_ = kSlotsEnd;
  uint64_t end_ = 0;
  uint64_t previous_end_ = 0;
  uint64_t checksum_ = 0;  // of the batch's complete blocks
  std::string parity_;     // likewise; empty if there are none
  std::string block_;      // the incomplete block
  std::string slot_;       // a member, to save an allocation
  uint64_t next_slot_ = 0;
};

// Restores lost sectors of a segment's last complete batch, and syncs the file. Returns false if there was nothing that it
// could restore. It never changes a valid record, so a slot is harmless after etcd has appended to the segment.
absl::StatusOr<bool> restore_sectors(env::File& segment);
// Opens a segment for reading. It reads as it would after restore_sectors().
absl::StatusOr<std::unique_ptr<env::File>> open_restored(env::FileSystem& files, const std::string& path);

// False if the last segment has a slot for a batch that is incomplete, and can't be restored.
absl::StatusOr<bool> has_whole_last_batch(env::FileSystem& files, const std::string& directory);
// Returns the furthest sync point of the last segment's slots and of the file `witness_path`, which may be empty.
absl::StatusOr<std::optional<Witness>> find_witness(env::FileSystem& files, const std::string& directory,
                                                    const std::string& witness_path);

}  // namespace holdfast::wal
