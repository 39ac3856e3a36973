#include "wal/parity.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "wal/decoder.h"
#include "wal/segments.h"

namespace holdfast::wal {

namespace {

static_assert(std::endian::native == std::endian::little);

constexpr uint64_t kSlotBytes = 2 * kBlockBytes, kSlotHeaderBytes = 136, kSlotNumbersBytes = 24;
constexpr uint64_t kSectorsPerBlock = kBlockBytes / kSectorBytes;
// The parity's initial bytes. Without them, the slot of a small batch would be a copy that looks like records.
constexpr char kParityMask = '\x5a';

constexpr uint64_t slot_offset(uint64_t number) { return kBlockBytes + number % 2 * kSlotBytes; }

// XORs the sector at `offset` into `parity`, and returns its part of the checksum. That only has to find the bad sectors,
// because each record has a CRC.
uint64_t fold_sector(uint64_t offset, const char* __restrict sector, char* __restrict parity) {
  uint64_t sum = offset;
  for (size_t at = 0; at < kSectorBytes; at += sizeof sum) {
    uint64_t word = 0, folded = 0;
    __builtin_memcpy(&word, sector + at, sizeof word);
    __builtin_memcpy(&folded, parity + at, sizeof folded);
    sum += word;
    folded ^= word;
    __builtin_memcpy(parity + at, &folded, sizeof folded);
  }
  for (int round = 0; round < 2; ++round) sum = (sum ^ (sum >> 32)) * 0x9e3779b97f4a7c15;
  return sum;
}

uint64_t fold_sectors(uint64_t offset, std::string_view sectors, char* parity) {
  uint64_t checksum = 0;
  for (size_t at = 0; at < sectors.size(); at += kSectorBytes)
    checksum += fold_sector(offset + at, &sectors[at], parity + at);
  return checksum;
}

constexpr uint64_t whole_sectors(uint64_t bytes) { return (bytes + kSectorBytes - 1) / kSectorBytes * kSectorBytes; }

// What is unreadable, or beyond the end of the file, reads as zeros.
absl::StatusOr<std::string> read_or_zeros(env::File& file, uint64_t offset, uint64_t size) {
  std::string bytes(size, '\0');
  const absl::Status status = file.read_at(offset, bytes.data(), size).status();
  if (absl::IsDataLoss(status)) return std::string(size, '\0');
  RETURN_IF_ERROR(status);
  return bytes;
}

// Returns the segment's metadata if it has slots. In other segments, a client's value may imitate one.
absl::StatusOr<std::optional<std::string>> metadata_if_slots(env::File& segment) {
  constexpr uint64_t kMetadataOffset = 16;
  ASSIGN_OR_RETURN(const std::string sector, read_or_zeros(segment, 0, kSectorBytes));
  const std::optional<Frame> first = decode_frame(wire::read_le64(&sector[kMetadataOffset]));
  if (!first || first->record_bytes > kSectorBytes / 2) return std::nullopt;
  const auto metadata =
      parse_record(std::string_view(sector).substr(kMetadataOffset + kFrameBytes, first->record_bytes));
  const uint64_t offset = kMetadataOffset + kFrameBytes + first->record_bytes + first->pad_bytes;
  const std::optional<Frame> second = decode_frame(wire::read_le64(&sector[offset]));
  const bool has_slots = second && offset + kFrameBytes + second->record_bytes + second->pad_bytes == kSlotsEnd &&
                         sector[offset + kFrameBytes + 1] == static_cast<char>(RecordType::crc);
  const uint32_t crc_before =
      parse_record(std::string_view(sector).substr(kFrameBytes, sector[0] & 15)).value_or(Record()).crc;
  if (!has_slots || !metadata || metadata->crc != crc32c_extend(crc_before, metadata->data)) return std::nullopt;
  return std::string(metadata->data);
}

struct Slot {
  Witness witness;
  uint64_t number = 0, begin = 0, end = 0, checksum = 0;
  std::string parity;
};

// Returns the valid slots, the newer one first.
absl::StatusOr<std::vector<Slot>> read_slots(env::File& segment) {
  ASSIGN_OR_RETURN(const std::optional<std::string> metadata, metadata_if_slots(segment));
  std::vector<Slot> slots;
  for (uint64_t number = 0; number < 2 && metadata; ++number) {
    ASSIGN_OR_RETURN(const std::string bytes, read_or_zeros(segment, slot_offset(number), kSlotBytes));
    const std::optional<SyncPoint> point = decode_sync_point(std::string_view(bytes).substr(kSlotNumbersBytes));
    if (!point || point->salt == 0) continue;
    slots.push_back({.witness = {*point, *metadata, /*is_own=*/true},
                     .number = number,
                     .begin = wire::read_le64(bytes.data()),
                     .end = wire::read_le64(&bytes[8]),
                     .checksum = wire::read_le64(&bytes[16]),
                     .parity = bytes.substr(kSlotHeaderBytes, kBlockBytes)});
  }
  std::ranges::sort(slots, std::greater(), [](const Slot& s) { return std::pair(s.witness.point.position, s.end); });
  return slots;
}

// Whole blocks that replace those of a segment.
struct Patch {
  uint64_t offset = 0;
  std::string bytes;  // empty: there is nothing to restore
};

// Reads a block as it was when `slot` was written, up to the sector in which the batch ends.
absl::StatusOr<std::string> read_block(env::File& segment, const Slot& slot, uint64_t offset) {
  ASSIGN_OR_RETURN(std::string block, read_or_zeros(segment, offset, std::min(kBlockBytes, slot.end - offset)));
  block.resize(whole_sectors(block.size()));
  return block;
}

// What is unreadable becomes 0xff, which no interrupted write leaves.
absl::Status append_rest_of_block(env::File& segment, Patch& patch) {
  for (uint64_t at = 0; (at = patch.offset + patch.bytes.size()) % kBlockBytes != 0;) {
    std::string rest(kSectorBytes - at % kSectorBytes, '\0');
    const absl::Status status = segment.read_at(at, rest.data(), rest.size()).status();
    if (!absl::IsDataLoss(status)) RETURN_IF_ERROR(status);
    patch.bytes += status.ok() ? rest : std::string(rest.size(), '\xff');
  }
  return absl::OkStatus();
}

// The XOR of the parity and the batch is what the bad sectors lack. Each sector is tried with it. Returns nullopt
// if the batch is incomplete and can't be restored. `is_last`: no later batch has written a slot.
absl::StatusOr<std::optional<Patch>> find_patch(env::File& segment, const Slot& slot, bool is_last) {
  ASSIGN_OR_RETURN(const uint64_t size, segment.size());
  if (slot.begin < kSlotsEnd || slot.begin % kBlockBytes != 0 || slot.begin >= slot.end ||
      slot.end > size + kBlockBytes)
    return std::nullopt;
  std::string difference = slot.parity;
  difference.resize(std::min(kBlockBytes, slot.end - slot.begin));
  for (char& byte : difference) byte = static_cast<char>(byte ^ kParityMask);
  difference.resize(kBlockBytes);
  uint64_t checksum = 0;
  for (uint64_t at = slot.begin; at < slot.end; at += kBlockBytes) {
    ASSIGN_OR_RETURN(const std::string block, read_block(segment, slot, at));
    checksum += fold_sectors(at, block, difference.data());
  }
  if (checksum == slot.checksum) return Patch();

  std::vector<uint64_t> changes;  // of the checksum, if a sector is corrected
  std::string window, unused(kSectorBytes, '\0');
  for (uint64_t at = slot.begin; at < slot.end; at += kBlockBytes) {
    ASSIGN_OR_RETURN(const std::string block, read_block(segment, slot, at));
    for (size_t in = 0; in < block.size(); in += kSectorBytes) {
      std::string corrected = difference.substr(in, kSectorBytes);
      const uint64_t before = fold_sector(at + in, &block[in], corrected.data());
      checksum += changes.emplace_back(fold_sector(at + in, corrected.data(), unused.data()) - before);
      window += corrected;
      if (changes.size() > kSectorsPerBlock) {
        checksum -= changes[changes.size() - 1 - kSectorsPerBlock];
        window.erase(0, kSectorBytes);
      }
      if (checksum != slot.checksum) continue;
      const uint64_t end = at + in + kSectorBytes;
      uint64_t begin = end - window.size();
      for (; changes[(begin - slot.begin) / kSectorBytes] == 0; begin += kSectorBytes) window.erase(0, kSectorBytes);
      Patch patch{.offset = begin / kBlockBytes * kBlockBytes, .bytes = {}};
      if (patch.offset != at) {
        ASSIGN_OR_RETURN(patch.bytes, read_block(segment, slot, patch.offset));
      }
      patch.bytes += block;
      patch.bytes.replace(begin - patch.offset, window.size(), window);
      // Later batches may follow, so only a block that is bad where the last batch ends is cleared.
      const bool clears = is_last && end >= slot.end && changes.back() != 0;
      patch.bytes.resize(std::min(slot.end, at + kBlockBytes) - patch.offset);
      if (!clears) RETURN_IF_ERROR(append_rest_of_block(segment, patch));
      patch.bytes.resize(at + kBlockBytes - patch.offset);
      return patch;
    }
  }
  return std::nullopt;
}

absl::StatusOr<bool> changes_valid_record(env::File& segment, const Patch& patch) {
  Decoder decoder({{"", &segment}});
  uint64_t valid_end = 0;
  absl::StatusOr<bool> more;
  for (Record record; (more = decoder.next(record)).value_or(false);)
    if (record.type != RecordType::crc || decode_sync_point(record.data)) valid_end = decoder.last_offset();
  if (!absl::IsDataLoss(more.status())) RETURN_IF_ERROR(more.status());
  if (valid_end <= patch.offset) return false;
  ASSIGN_OR_RETURN(
      const std::string valid,
      read_or_zeros(segment, patch.offset, std::min<uint64_t>(valid_end - patch.offset, patch.bytes.size())));
  return !patch.bytes.starts_with(valid);
}

absl::StatusOr<Patch> find_patch(env::File& segment) {
  ASSIGN_OR_RETURN(const std::vector<Slot> slots, read_slots(segment));
  for (const Slot& slot : slots) {
    const bool is_last = &slot == &slots.front() && (slots.size() == 2 || slot.begin == kSlotsEnd);
    ASSIGN_OR_RETURN(std::optional<Patch> patch, find_patch(segment, slot, is_last));
    if (!patch || mutant("wal.ignores_parity")) continue;
    if (patch->bytes.empty()) break;
    ASSIGN_OR_RETURN(const bool is_outdated, changes_valid_record(segment, *patch));
    if (!is_outdated) return *std::move(patch);
  }
  return Patch();
}

class PatchedFile final : public env::File {
 public:
  PatchedFile(std::unique_ptr<env::File> file, Patch patch) : file_(std::move(file)), patch_(std::move(patch)) {}

  absl::StatusOr<size_t> read_at(uint64_t offset, char* buffer, size_t size) override {
    const uint64_t end = offset + size;
    const uint64_t from = std::clamp(patch_.offset, offset, end), to = std::clamp(patch_end(), offset, end);
    if (from == to) return file_->read_at(offset, buffer, size);
    std::memset(buffer, 0, from - offset);
    if (from != offset) RETURN_IF_ERROR(file_->read_at(offset, buffer, from - offset).status());
    patch_.bytes.copy(buffer + (from - offset), to - from, from - patch_.offset);
    if (to == end) return size;
    ASSIGN_OR_RETURN(const size_t after, file_->read_at(to, buffer + (to - offset), end - to));
    return to - offset + after;
  }
  absl::StatusOr<uint64_t> size() override {
    ASSIGN_OR_RETURN(const uint64_t size, file_->size());
    return std::max(size, patch_end());
  }
  absl::Status write_at(uint64_t, std::string_view) override { return read_only(); }
  absl::Status truncate(uint64_t) override { return read_only(); }
  absl::Status preallocate(uint64_t) override { return read_only(); }
  absl::Status sync() override { return read_only(); }
  absl::Status sync_data() override { return read_only(); }
  absl::Status try_lock() override { return read_only(); }

 private:
  static absl::Status read_only() { return absl::PermissionDeniedError("wal: the segment is open for reading"); }
  uint64_t patch_end() const { return patch_.offset + patch_.bytes.size(); }

  std::unique_ptr<env::File> file_;
  const Patch patch_;
};

}  // namespace

ParityWriter ParityWriter::begin_segment(RecordWriter& header) {
  constexpr uint64_t kFieldsBytesMax = 12;  // at least 8, so the padding makes up the difference
  CHECK(header.buffered().size() < kSectorBytes / 2);
  header.put_crc(std::string(kSlotsEnd - header.buffered().size() - kFrameBytes - kFieldsBytesMax, '\0'));
  CHECK(header.buffered().size() == kSlotsEnd);
  return {};
}

absl::StatusOr<std::optional<ParityWriter>> ParityWriter::resume(env::File& segment, uint64_t end) {
  ASSIGN_OR_RETURN(const std::optional<std::string> metadata, metadata_if_slots(segment));
  if (!metadata || end < kSlotsEnd) return std::nullopt;
  ParityWriter writer;
  writer.begin_ = writer.end_ = std::max(kSlotsEnd, (end - 1) / kBlockBytes * kBlockBytes);
  std::string last_block(end - writer.begin_, '\0');
  RETURN_IF_ERROR(segment.read_at(writer.begin_, last_block.data(), last_block.size()).status());
  writer.add(last_block);
  // It replaces the older slot, unless the newer one is for a batch that was dropped.
  ASSIGN_OR_RETURN(const std::vector<Slot> slots, read_slots(segment));
  if (!slots.empty()) writer.next_slot_ = slots.front().number + (slots.front().end > writer.end_ ? 0 : 1);
  return writer;
}

void ParityWriter::add(std::string_view bytes) {
  const uint64_t header = std::min<uint64_t>(kSlotsEnd - std::min(end_, kSlotsEnd), bytes.size());
  end_ += header;
  for (bytes.remove_prefix(header); !bytes.empty();) {
    std::string_view part = bytes.substr(0, kBlockBytes - block_.size());
    bytes.remove_prefix(part.size());
    end_ += part.size();
    if (part.size() != kBlockBytes) part = block_.append(part);
    if (part.size() != kBlockBytes) return;
    parity_.resize(kBlockBytes, kParityMask);
    checksum_ += fold_sectors(end_ - kBlockBytes, part, parity_.data());
    block_.clear();
  }
}

absl::Status ParityWriter::end_batch(env::File& segment, const SyncPoint& point) {
  if (end_ == previous_end_) return absl::OkStatus();
  const uint64_t used = block_.size(), parity_bytes = std::min(kBlockBytes, end_ - begin_);
  block_.resize(whole_sectors(used));
  parity_.resize(kBlockBytes, kParityMask);
  checksum_ += fold_sectors(end_ - used, block_, parity_.data());
  block_.resize(used);

  encode(point, slot_);
  const uint64_t numbers[] = {begin_, end_, checksum_};
  slot_.insert(0, reinterpret_cast<const char*>(numbers), sizeof numbers);
  slot_.resize(kSlotHeaderBytes);
  slot_.append(parity_, 0, parity_bytes);
  begin_ = end_ - used;
  previous_end_ = end_;
  checksum_ = 0;
  parity_.clear();
  return segment.write_at(slot_offset(next_slot_++), slot_);
}

absl::StatusOr<bool> restore_sectors(env::File& segment) {
  ASSIGN_OR_RETURN(const Patch patch, find_patch(segment));
  if (patch.bytes.empty()) return false;
  RETURN_IF_ERROR(segment.write_at(patch.offset, patch.bytes));
  RETURN_IF_ERROR(segment.sync());
  return true;
}

absl::StatusOr<std::unique_ptr<env::File>> open_restored(env::FileSystem& files, const std::string& path) {
  ASSIGN_OR_RETURN(std::unique_ptr<env::File> segment, files.open(path, env::OpenMode::read));
  ASSIGN_OR_RETURN(Patch patch, find_patch(*segment));
  if (patch.bytes.empty()) return segment;
  return std::make_unique<PatchedFile>(std::move(segment), std::move(patch));
}

absl::StatusOr<bool> has_whole_last_batch(env::FileSystem& files, const std::string& directory) {
  NullLogger quiet;
  ASSIGN_OR_RETURN(const std::vector<SegmentName> names, list_segments(files, quiet, directory));
  ASSIGN_OR_RETURN(const auto tail, files.open(directory + "/" + names.back().text(), env::OpenMode::read));
  ASSIGN_OR_RETURN(const std::vector<Slot> slots, read_slots(*tail));
  if (slots.empty()) return true;
  ASSIGN_OR_RETURN(const std::optional<Patch> patch, find_patch(*tail, slots.front(), /*is_last=*/true));
  return patch.has_value();
}

absl::StatusOr<std::optional<Witness>> find_witness(env::FileSystem& files, const std::string& directory,
                                                    const std::string& witness_path) {
  ASSIGN_OR_RETURN(std::optional<Witness> stored, read_witness(files, witness_path));
  NullLogger quiet;
  ASSIGN_OR_RETURN(const std::vector<SegmentName> names, list_segments(files, quiet, directory));
  ASSIGN_OR_RETURN(const auto tail, files.open(directory + "/" + names.back().text(), env::OpenMode::read));
  ASSIGN_OR_RETURN(const std::vector<Slot> slots, read_slots(*tail));
  for (const Slot& slot : slots) {
    const SyncPoint& point = slot.witness.point;
    if (point.position.sequence != names.back().sequence) continue;  // a misdirected write
    if (!stored || stored->point.salt != point.salt || stored->point.position < point.position) return slot.witness;
    stored->is_own = true;
    break;
  }
  return stored;
}

}  // namespace holdfast::wal
