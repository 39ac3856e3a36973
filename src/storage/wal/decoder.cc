#include "wal/decoder.h"

#include <algorithm>
#include <cstring>
#include <optional>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "wal/record.h"
#include "wal/wal.h"

namespace holdfast::wal {

namespace {

constexpr uint64_t kHeaderRecords = 2;  // the crc record and the metadata record

// Maximum size of a record's fields before the data: type, checksum, tag and size.
constexpr size_t kRecordHeadBytes = 2 + 6 + 1 + 10;

// In larger records, a random difference of checksums would too often (more than once in 8,000) look like that of one
// flipped bit.
constexpr size_t kMaxFlipSearchBytes = 64 * 1024;

constexpr uint32_t kCastagnoliReflected = 0x82F63B78;

bool all_zero(std::string_view bytes) {
  return bytes.empty() || (bytes[0] == 0 && std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0);
}

// Returns the bit whose flip changes the checksum by `difference`, counted from the end of the data (0 = the last bit).
std::optional<size_t> bit_with_difference(uint32_t difference, size_t data_bytes) {
  uint32_t effect = kCastagnoliReflected;
  for (size_t bit = 0; bit < 8 * data_bytes; ++bit) {
    if (effect == difference) return bit;
    effect = (effect >> 1) ^ ((effect & 1) ? kCastagnoliReflected : 0);
  }
  return std::nullopt;
}

bool is_valid(const std::optional<Record>& record, uint32_t crc_before) {
  if (!record) return false;
  return record->type == RecordType::crc ? record->crc == crc_before
                                         : record->crc == crc32c_extend(crc_before, record->data);
}

}  // namespace

absl::Status Decoder::corrupt(std::string_view reason) const {
  return fault_status(Fault::corrupt,
                      fmt::format("{}: in file '{}' at position: {}", reason, sources_[current_].path, offset_));
}

// A segment gets its name only when its header is on disk, so no interrupted write can tear the header.
absl::Status Decoder::torn(std::string_view reason) const {
  if (records_ < kHeaderRecords) return corrupt(reason);
  return fault_status(Fault::torn_tail, fmt::format("unexpected EOF: {}: in file '{}' at position: {}", reason,
                                                    sources_[current_].path, offset_));
}

std::string Decoder::position() const {
  return fmt::format("in file '{}' at position: {}", sources_[current_].path, record_offset_);
}

absl::Status Decoder::open_source() {
  const absl::StatusOr<uint64_t> size = sources_[current_].file->size();
  if (!size.ok()) return size.status();
  size_ = *size;
  offset_ = 0;
  records_ = 0;
  buffer_size_ = 0;
  buffer_offset_ = 0;
  opened_ = true;
  return absl::OkStatus();
}

absl::StatusOr<bool> Decoder::is_torn_at(uint64_t offset, uint32_t crc) {
  if (!opened_) RETURN_IF_ERROR(open_source());
  offset_ = offset;
  crc_ = crc;
  records_ = kHeaderRecords;
  Record record;
  const absl::StatusOr<bool> found = next_in_source(record);
  if (!found.ok() && fault_of(found.status()) == Fault::none) return found.status();
  return found.ok() ? !*found : fault_of(found.status()) == Fault::torn_tail;
}

absl::StatusOr<bool> Decoder::only_zeros_follow() {
  for (uint64_t at = offset_; at < size_; at = std::max(at + 1, buffer_offset_ + buffer_size_)) {
    RETURN_IF_ERROR(bytes_at(at, 1).status());
    if (!all_zero(buffer().substr(at - buffer_offset_))) return false;
  }
  return true;
}

std::string_view without_trailing_zeros(std::string_view bytes) {
  while (bytes.size() >= kSectorBytes && all_zero(bytes.substr(bytes.size() - kSectorBytes)))
    bytes.remove_suffix(kSectorBytes);
  return bytes.substr(0, bytes.find_last_not_of('\0') + 1);
}

absl::Status Decoder::refresh() {
  const absl::StatusOr<uint64_t> size = sources_[current_].file->size();
  RETURN_IF_ERROR(size.status());
  if (*size < offset_) return corrupt("file became shorter");
  size_ = *size;
  buffer_size_ = 0;
  return absl::OkStatus();
}

absl::StatusOr<bool> Decoder::next(Record& record) {
  for (;;) {
    if (current_ >= sources_.size()) return false;
    if (!opened_) {
      const absl::Status status = open_source();
      if (!status.ok()) return status;
    }
    absl::StatusOr<bool> found = next_in_source(record);
    if (!found.ok() || *found) return found;
    if (records_ < kHeaderRecords) return corrupt("segment without header");
    if (in_last()) return false;
    ++current_;
    opened_ = false;
  }
}

absl::StatusOr<std::string_view> Decoder::bytes_at(uint64_t offset, uint64_t size) {
  size = std::min(size, size_ - std::min(offset, size_));
  if (offset < buffer_offset_ || offset + size > buffer_offset_ + buffer_size_) {
    const size_t wanted = std::min<uint64_t>(std::max<uint64_t>(size, kReadBytes), size_ - offset);
    if (wanted > buffer_capacity_) {
      buffer_ = std::make_unique_for_overwrite<char[]>(wanted);
      buffer_capacity_ = wanted;
    }
    buffer_size_ = 0;
    buffer_offset_ = offset;
    const absl::StatusOr<size_t> n = sources_[current_].file->read_at(offset, buffer_.get(), wanted);
    if (!n.ok()) return absl::IsDataLoss(n.status()) ? corrupt(message(n.status())) : n.status();
    buffer_size_ = *n;
  }
  return buffer().substr(offset - buffer_offset_, size);
}

absl::StatusOr<bool> Decoder::next_in_source(Record& record) {
  const uint64_t left = size_ - offset_;
  if (left == 0) return false;
  const absl::StatusOr<std::string_view> head = bytes_at(offset_, kFrameBytes);
  if (!head.ok()) return head.status();
  if (head->size() < kFrameBytes) {
    if (all_zero(*head)) return false;
    return in_last() ? torn("incomplete length") : corrupt("incomplete length");
  }
  const uint64_t field = wire::read_le64(head->data());
  if (field == 0) return end_of_source();
  const std::optional<Frame> frame = decode_frame(field);
  if (!frame) return corrupt("corrupt record length");
  const uint64_t payload = frame->record_bytes + frame->pad_bytes;
  if (payload > left - kFrameBytes) {
    return failed_record(field, fmt::format("record of {} bytes in a file of {}", frame->record_bytes, size_));
  }
  const absl::StatusOr<std::string_view> body = bytes_at(offset_ + kFrameBytes, payload);
  if (!body.ok()) return body.status();
  if (body->size() < payload) return corrupt("file became shorter");
  const std::optional<Record> parsed = parse_record(body->substr(0, frame->record_bytes));
  if (!parsed) return failed_record(field, "malformed record");
  // check_order() checks a segment's first record, because the first one of all defines where the checksum starts.
  const uint32_t computed = parsed->type == RecordType::crc ? crc_ : crc32c_extend(crc_, parsed->data);
  if (records_ != 0 && parsed->crc != computed && !(mutant("wal.torn_tail_accepted") && in_last())) {
    return failed_record(field,
                         fmt::format("walpb: crc mismatch: expected: {:x} computed: {:x}", parsed->crc, computed));
  }
  const absl::Status order = check_order(*parsed);
  if (!order.ok()) return order;
  if (!all_zero(body->substr(frame->record_bytes))) return corrupt("corrupt padding");

  record = *parsed;
  crc_ = parsed->crc;
  record_offset_ = offset_;
  offset_ += kFrameBytes + payload;
  ++records_;
  return true;
}

// A zero length means preallocated space, or a sector that an interrupted write didn't reach. In both cases the rest of
// the sector must be zero.
absl::StatusOr<bool> Decoder::end_of_source() {
  if (!in_last()) return false;  // the next segment's crc record shows whether records are missing
  const absl::StatusOr<std::string_view> sector = bytes_at(offset_, kSectorBytes - offset_ % kSectorBytes);
  if (!sector.ok()) return sector.status();
  if (!all_zero(*sector)) return corrupt("zero record length before other bytes");
  return false;
}

// Checks that every segment begins with a crc record and a metadata record, and that neither appears elsewhere.
absl::Status Decoder::check_order(const Record& record) {
  if ((record.type == RecordType::crc && record.data.empty()) != (records_ == 0))
    return corrupt("crc record elsewhere than first");
  if ((record.type == RecordType::metadata) != (records_ == 1)) return corrupt("metadata record elsewhere than second");
  if (record.type == RecordType::crc && current_ != 0 && record.crc != crc_) {
    return corrupt(fmt::format("walpb: crc mismatch: expected: {:x} computed: {:x}", record.crc, crc_));
  }
  return absl::OkStatus();
}

// Decides whether the invalid record at offset_ was torn by an interrupted write or is corrupt.
absl::Status Decoder::failed_record(uint64_t field, std::string_view reason) {
  if (!in_last()) return corrupt(reason);
  const Frame frame = *decode_frame(field);
  const absl::StatusOr<bool> misframed = has_other_length(frame.record_bytes);
  if (!misframed.ok()) return misframed.status();
  if (*misframed || frame.record_bytes > UINT32_MAX) return corrupt("corrupt record length");
  const uint64_t payload = frame.record_bytes + frame.pad_bytes;
  if (payload > size_ - offset_ - kFrameBytes) return torn(reason);
  const absl::StatusOr<std::string_view> body = bytes_at(offset_ + kFrameBytes, payload);
  if (!body.ok()) return body.status();
  if (!has_zero_sector(*body)) return corrupt(reason);
  if (flipped_bit(body->substr(0, frame.record_bytes))) return corrupt(reason);
  return torn(reason);
}

// Returns true if the record is valid with the length that its own fields give, which isn't the frame's.
absl::StatusOr<bool> Decoder::has_other_length(uint64_t frame_length) {
  const absl::StatusOr<std::string_view> head = bytes_at(offset_ + kFrameBytes, kRecordHeadBytes);
  if (!head.ok()) return head.status();
  std::string_view rest = *head;
  uint64_t data_bytes = 0;  // the last of three tags and three numbers
  for (int i = 0; i < 6; ++i)
    if (!wire::consume_varint(rest, data_bytes)) return false;
  const uint64_t length = head->size() - rest.size() + data_bytes;
  if (data_bytes == 0 || data_bytes > size_ || length == frame_length) return false;
  const absl::StatusOr<std::string_view> body = bytes_at(offset_ + kFrameBytes, length);
  if (!body.ok()) return body.status();
  return is_valid(parse_record(*body), crc_);
}

// Returns true if flipping one bit makes the record valid, and that bit is in a sector that was written.
bool Decoder::flipped_bit(std::string_view bytes) const {
  const auto sector_is_zero = [&](size_t position) {
    const uint64_t start = offset_ + kFrameBytes;
    const uint64_t sector = (start + position) / kSectorBytes * kSectorBytes;
    const size_t from = sector > start ? sector - start : 0;
    return all_zero(bytes.substr(from, sector + kSectorBytes - start - from));
  };
  std::string copy(bytes);
  for (size_t i = 0; i < std::min(copy.size(), kRecordHeadBytes); ++i) {
    if (sector_is_zero(i)) continue;
    for (int bit = 0; bit < 8; ++bit) {
      copy[i] = static_cast<char>(copy[i] ^ (1 << bit));
      if (is_valid(parse_record(copy), crc_)) return true;
      copy[i] = static_cast<char>(copy[i] ^ (1 << bit));
    }
  }
  const std::optional<Record> record = parse_record(bytes);
  if (!record || record->type == RecordType::crc || record->data.empty() || bytes.size() > kMaxFlipSearchBytes)
    return false;
  const std::optional<size_t> bit =
      bit_with_difference(record->crc ^ crc32c_extend(crc_, record->data), record->data.size());
  return bit && !sector_is_zero(bytes.size() - 1 - *bit / 8);
}

bool Decoder::has_zero_sector(std::string_view data) const {
  uint64_t offset = offset_ + kFrameBytes;
  while (!data.empty()) {
    const size_t chunk = std::min<size_t>(data.size(), kSectorBytes - offset % kSectorBytes);
    if (all_zero(data.substr(0, chunk))) return true;
    data.remove_prefix(chunk);
    offset += chunk;
  }
  return false;
}

namespace {

absl::Status copy(env::FileSystem& files, env::File& from, const std::string& to) {
  constexpr size_t kChunk = 1024 * 1024;
  if (absl::Status s = files.remove(to); !s.ok() && !absl::IsNotFound(s)) return s;
  auto target = files.open(to, env::OpenMode::create);
  if (!target.ok()) return target.status();
  std::string chunk(kChunk, '\0');
  for (uint64_t offset = 0;; offset += kChunk) {
    const auto n = from.read_at(offset, chunk.data(), chunk.size());
    if (!n.ok()) return n.status();
    if (*n == 0) return (*target)->sync();
    RETURN_IF_ERROR((*target)->write_at(offset, {chunk.data(), *n}));
  }
}

// Reads the last segment up to its end or to a torn record. `torn` is set to the error in that case.
absl::Status find_tear(Decoder& decoder, absl::Status& torn) {
  Record record;
  for (;;) {
    const absl::StatusOr<bool> more = decoder.next(record);
    if (more.ok() && *more) continue;
    if (more.ok()) return absl::OkStatus();
    if (fault_of(more.status()) != Fault::torn_tail) return more.status();
    torn = more.status();
    return absl::OkStatus();
  }
}

absl::Status cut_off(const WalEnvironment& environment, const std::string& directory, const std::string& path,
                     env::File& file, uint64_t offset) {
  if (absl::Status copied = copy(environment.files, file, path + ".broken"); !copied.ok()) {
    if (!absl::IsResourceExhausted(copied)) return copied;
    environment.files.remove(path + ".broken").IgnoreError();
    environment.logger.warn("no space left for a copy of the segment; repairing it without one", {{"path", path}});
  }
  RETURN_IF_ERROR(file.truncate(offset));
  const env::Instant start = environment.clock.now();
  RETURN_IF_ERROR(file.sync());
  environment.metrics
      .histogram("etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.",
                 env::exponential_buckets(0.001, 2, 14))
      .observe(std::chrono::duration<double>(environment.clock.now() - start).count());
  return environment.files.sync_directory(directory);
}

absl::Status failed(const WalEnvironment& environment, const std::string& path, absl::Status status) {
  environment.logger.warn("failed to repair", {{"path", path}, {"error", message(status)}});
  return status;
}

}  // namespace

absl::Status cut_tail_off(const WalEnvironment& environment, const std::string& directory, const TornTail& tail) {
  environment.logger.info("repairing", {{"path", tail.path}});
  if (absl::Status s = cut_off(environment, directory, tail.path, tail.file, tail.offset); !s.ok())
    return failed(environment, tail.path, std::move(s));
  environment.logger.info("repaired", {{"path", tail.path}, {"error", message(tail.tear)}});
  return absl::OkStatus();
}

absl::Status repair(const WalEnvironment& environment, const std::string& directory) {
  const auto names = list_segments(environment.files, environment.logger, directory);
  if (!names.ok()) return names.status();
  const std::string path = directory + "/" + names->back().text();
  auto file = environment.files.open(path, env::OpenMode::read_write);
  if (!file.ok()) return file.status();
  RETURN_IF_ERROR((*file)->try_lock());
  Decoder decoder({{path, file->get()}});
  absl::Status tear;
  if (absl::Status s = find_tear(decoder, tear); !s.ok()) return failed(environment, path, std::move(s));
  return tear.ok() ? tear : cut_tail_off(environment, directory, {path, **file, decoder.last_offset(), tear});
}

}  // namespace holdfast::wal
