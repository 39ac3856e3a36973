#include "backup/manifestless_format.h"

#include <zstd.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "backup/key_file.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::backup::manifestless {

namespace {

// The limits of the versions that wrote this format.
constexpr size_t kHeaderBytes = 144, kCheckedHeaderBytes = 136, kFrameBytesMax = 1 << 20;
constexpr size_t kBatchBytesMax = size_t{2200} << 20, kMarksMax = 4'000'000;

absl::Status corrupted(const std::string& name, std::string_view why) {
  return absl::DataLossError(fmt::format("the object {} is corrupt: {}", name, why));
}

absl::StatusOr<std::string> read_range(ObjectStore& store, const std::string& name, uint64_t offset, size_t size) {
  absl::StatusOr<std::string> bytes = store.read(name, offset, size);
  if (absl::IsNotFound(bytes.status())) return absl::NotFoundError(fmt::format("the object {} is missing", name));
  return bytes;
}

std::string history_name(uint64_t cluster, uint64_t number) { return fmt::format("{:x}-{}", cluster, number); }

bool is_history_name(std::string_view name) {
  uint64_t cluster = 0, number = 0;
  const char* const dash = std::from_chars(name.begin(), name.end(), cluster, 16).ptr;
  if (dash != name.end()) std::from_chars(dash + 1, name.end(), number);
  return name == history_name(cluster, number) && timeline_number(name) == 0;
}

absl::StatusOr<std::vector<uint64_t>> list_sequences(ObjectStore& store, const std::string& history, ObjectKind kind) {
  ASSIGN_OR_RETURN(const auto names, store.list(object_directory(history, kind)));
  std::vector<uint64_t> sequences;
  for (const std::string_view name : names)
    if (uint64_t number = 0; name.size() == 12 && std::from_chars(name.begin(), name.end(), number).ptr == name.end())
      sequences.push_back(number);
  return sequences;
}

// After the magic, the header has 17 numbers of 8 bytes: the format and the kind, the cluster, the history's number, the
// sequence, the key's ID, two of salt, the fields of Header from `began` on, and a checksum.
absl::StatusOr<Header> decode_header(std::string_view bytes, const std::string& name) {
  constexpr uint64_t kFormat = 1 << 8;
  const auto field = [&](size_t i) { return wire::read_le64(&bytes[8 * i]); };
  if (bytes.size() != kHeaderBytes || !bytes.starts_with("HFBACKUP") ||
      field(17) != crc32c(bytes.substr(0, kCheckedHeaderBytes)) || (field(1) & ~uint64_t{1}) != kFormat)
    return corrupted(name, "it has no valid header");
  const std::string own_name =
      History{history_name(field(2), field(3))}.object_name(static_cast<ObjectKind>(field(1) & 1), field(4));
  if (own_name != name) return corrupted(name, "it is a copy of " + own_name);
  if (std::max({field(8), field(9), field(10), field(12), field(14), field(15), field(16)}) > INT64_MAX / 2)
    return corrupted(name, "a number is out of range");  // of ObjectInfo::parse()
  const auto point = [&](size_t i) {
    return RestorePoint{static_cast<int64_t>(field(i)), Revision(static_cast<int64_t>(field(i + 1)))};
  };
  return Header{.cluster = ClusterId(field(2)),
                .key = field(5),
                .began = point(8),
                .previous = {Index(field(10)), field(11)},
                .end = {Index(field(12)), field(13)},
                .reached = point(14),
                .log_bytes = field(16)};
}

// A batch differs from today's in a seventh number after each entry of the time index: 1 if its time is too late.
std::optional<LogBatch> decode_marked_batch(std::string_view bytes, Index previous) {
  std::string current;
  wire::Writer writer(current);
  uint64_t count = 0;
  if (!wire::consume_varint(bytes, count) || count > kMarksMax) return std::nullopt;
  writer.varint(count);
  std::vector<bool> is_late;
  for (uint64_t i = 0; i < 7 * count; ++i) {
    uint64_t number = 0;
    if (!wire::consume_varint(bytes, number)) return std::nullopt;
    if (i % 7 == 6)
      is_late.push_back(number != 0);
    else
      writer.varint(number);
  }
  std::optional<LogBatch> batch = decode_batch(current.append(bytes), previous);
  if (!batch) return std::nullopt;
  for (size_t i = 0; i < count; ++i)
    if (is_late[i]) batch->time_index[i].restore_point.time = 0;
  return batch;
}

}  // namespace

uint64_t History::last_sequence() const {
  return std::max(logs.empty() ? 0 : logs.back(), snapshots.empty() ? 0 : snapshots.back());
}

std::string History::object_name(ObjectKind kind, uint64_t sequence) const {
  return fmt::format("{}{:012}", object_directory(name, kind), sequence);
}

absl::StatusOr<std::vector<History>> list_histories(ObjectStore& store, const std::vector<std::string>& root) {
  std::vector<History> histories;
  for (const std::string& name : root) {
    if (!is_history_name(name)) continue;
    History history{name};
    ASSIGN_OR_RETURN(history.snapshots, list_sequences(store, name, ObjectKind::snapshot));
    ASSIGN_OR_RETURN(history.logs, list_sequences(store, name, ObjectKind::log));
    if (!history.logs.empty() || !history.snapshots.empty()) histories.push_back(std::move(history));
  }
  return histories;
}

absl::StatusOr<bool> has_deleted_history(ObjectStore& store) {
  const auto directories = store.list_with_deleted("");
  if (absl::IsUnimplemented(directories.status())) return false;
  RETURN_IF_ERROR(directories.status());
  for (const std::string& name : *directories) {
    if (!is_history_name(name)) continue;
    ASSIGN_OR_RETURN(const bool has_deleted, has_deleted_objects(store, object_directory(name, ObjectKind::snapshot)));
    if (has_deleted) return true;
  }
  return false;
}

absl::StatusOr<Header> read_header(ObjectStore& store, const std::string& name) {
  ASSIGN_OR_RETURN(const std::string bytes, read_range(store, name, 0, kHeaderBytes));
  return decode_header(bytes, name);
}

absl::StatusOr<std::string> choose_key(const Header& header, const UserKeys& keys, const std::string& name) {
  if (header.key == 0 && keys.empty()) return "";
  if (const std::optional<std::string> key = find_key(keys, header.key)) return *key;
  return absl::UnauthenticatedError(
      header.key == 0
          ? fmt::format("the object {} isn't encrypted, so it can be imported only without --backup-key-file", name)
          : fmt::format("the object {} needs the key {:016x}; list all of the backup's keys in --backup-key-file", name,
                        header.key));
}

absl::StatusOr<HistoryReader> HistoryReader::open(ObjectStore& store, const UserKeys& keys, const std::string& name) {
  HistoryReader reader;
  reader.store_ = &store;
  reader.name_ = name;
  ASSIGN_OR_RETURN(const std::string bytes, reader.take(kHeaderBytes));
  ASSIGN_OR_RETURN(reader.header_, decode_header(bytes, name));
  ASSIGN_OR_RETURN(const std::string key, choose_key(reader.header_, keys, name));
  if (!key.empty()) reader.key_ = derive_key(key, bytes);
  reader.crc_ = crc32c(std::string_view(bytes).substr(0, kCheckedHeaderBytes));
  return reader;
}

absl::StatusOr<std::string> HistoryReader::take(size_t size) {
  if (buffer_.size() - taken_ < size) {
    ASSIGN_OR_RETURN(const std::string range, read_range(*store_, name_, offset_, kRangeBytes));
    offset_ += range.size();
    buffer_.erase(0, std::exchange(taken_, 0)).append(range);
    if (buffer_.size() < size) return corrupted(name_, "its end is missing");
  }
  return buffer_.substr(std::exchange(taken_, taken_ + size), size);
}

absl::StatusOr<std::string> HistoryReader::next_frame() {
  ASSIGN_OR_RETURN(const std::string front, take(8));
  const uint64_t crc_and_size = wire::read_le64(front.data());
  size_t size = crc_and_size & UINT32_MAX;
  if (size > ZSTD_compressBound(kFrameBytesMax) + kTagBytes) return corrupted(name_, "a length is wrong");
  ASSIGN_OR_RETURN(std::string frame, take(size));
  crc_ = crc32c_extend(crc_, frame);
  if (crc_ != crc_and_size >> 32) return corrupted(name_, "a checksum is wrong");
  if (!key_.empty()) {
    if (!run_cipher(Direction::decrypt, key_, frames_++, frame)) return corrupted(name_, "somebody has changed it");
    size -= kTagBytes;
  }
  const uint64_t length = ZSTD_getFrameContentSize(frame.data(), size);
  std::string bytes(std::min<uint64_t>(length, kFrameBytesMax), '\0');
  if (length != bytes.size() || ZSTD_decompress(bytes.data(), bytes.size(), frame.data(), size) != length)
    return corrupted(name_, "it can't be decompressed");
  return bytes;
}

absl::StatusOr<LogBatch> HistoryReader::read_batch() {
  std::string bytes;
  for (;;) {
    ASSIGN_OR_RETURN(const std::string frame, next_frame());
    if (frame.empty()) break;
    if (bytes.append(frame).size() > kBatchBytesMax) return corrupted(name_, "it is too large");
  }
  std::optional<LogBatch> batch = decode_marked_batch(bytes, header_.previous.index);
  if (!batch || header_.previous.index + batch->entries.size() != header_.end.index)
    return corrupted(name_, "its entries are malformed");
  return *std::move(batch);
}

}  // namespace holdfast::backup::manifestless
