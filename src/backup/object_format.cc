#include "backup/object_format.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <zstd.h>

#include <algorithm>
#include <charconv>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

constexpr std::string_view kMagic = "HFBACKUP";
constexpr uint64_t kFormat = 1;
constexpr size_t kNumberBytes = 8, kTagBytes = 16, kKeyBytes = 32;
// Limits the memory of a reader. The writer splits larger frames.
constexpr size_t kFrameBytesMax = 1 << 20;
// An object is fetched in ranges of this size, so that a broken connection repeats little.
constexpr size_t kRangeBytes = 8 << 20;
// A batch may end with a request of the largest size that Protobuf allows.
constexpr size_t kBatchBytesMax = size_t{2200} << 20;
// More log entries or time index entries than an uploader puts into a batch.
constexpr size_t kBatchItemsMax = 4'000'000;
constexpr int kCompressionLevel = 1;

const unsigned char* raw(std::string_view text) { return reinterpret_cast<const unsigned char*>(&*text.begin()); }

absl::Status corrupted(const std::string& name, std::string_view why) {
  return absl::DataLossError(fmt::format("the object {} is damaged: {}", name, why));
}

absl::StatusOr<std::string> read_range(ObjectStore& store, const std::string& name, uint64_t offset, size_t size) {
  absl::StatusOr<std::string> bytes = store.read(name, offset, size);
  if (absl::IsNotFound(bytes.status())) return absl::NotFoundError(fmt::format("the object {} is missing", name));
  return bytes;
}

template <class Header, class Visit>
void visit_fields(Header& h, Visit visit) {
  const auto each = [&](auto&... field) { (visit(field), ...); };
  each(h.timeline.cluster.value, h.timeline.number, h.sequence, h.key_id, h.salt[0], h.salt[1], h.began.time,
       h.began.revision.value, h.previous.index.value, h.previous.digest, h.end.index.value, h.end.digest,
       h.reached.time, h.reached.revision.value, h.log_bytes);
}

std::string encode_header(const ObjectHeader& header) {
  std::string out(kMagic);
  wire::append_le64(out, kFormat << 8 | static_cast<uint64_t>(header.kind));
  visit_fields(header, [&](auto field) { wire::append_le64(out, static_cast<uint64_t>(field)); });
  wire::append_le64(out, crc32c_extend(0, out));
  CHECK(out.size() == kHeaderBytes);
  return out;
}

absl::StatusOr<ObjectHeader> decode_header(const std::string& bytes, const std::string& name) {
  constexpr size_t kChecked = kHeaderBytes - kNumberBytes;
  if (bytes.size() != kHeaderBytes || !bytes.starts_with(kMagic) ||
      wire::read_le64(&bytes[kChecked]) != crc32c_extend(0, std::string_view(bytes).substr(0, kChecked)))
    return corrupted(name, "it has no valid header");
  size_t at = kMagic.size();
  const uint64_t format = wire::read_le64(&bytes[at]);
  if ((format & ~uint64_t{1}) != kFormat << 8)
    return absl::UnimplementedError(fmt::format("the object {} needs a later version of Holdfast", name));
  ObjectHeader header{.kind = static_cast<ObjectKind>(format & 1)};
  visit_fields(header, [&]<class Number>(Number& field) {
    at += kNumberBytes;
    field = static_cast<Number>(wire::read_le64(&bytes[at]));
  });
  if (header.name() != name) return corrupted(name, "it is a copy of " + header.name());
  // So that sums and differences of them can't overflow.
  for (const int64_t each :
       {header.began.time, header.began.revision.value, header.reached.time, header.reached.revision.value})
    if (each < 0 || each > INT64_MAX / 4 * 3) return corrupted(name, "a time or revision is out of range");
  return header;
}

enum class Direction : uint8_t { decrypt, encrypt };

// Works in place. The tag is at the end of `frame`. Returns false if it is wrong.
bool run_cipher(Direction direction, const std::string& key, uint64_t number, std::span<char> frame) {
  if (frame.size() < kTagBytes) return false;
  std::string nonce(4, '\0');
  wire::append_le64(nonce, number);
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> owner(EVP_CIPHER_CTX_new(),
                                                                              EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* const cipher = owner.get();
  auto* const data = reinterpret_cast<unsigned char*>(frame.data());
  const auto size = static_cast<int>(frame.size() - kTagBytes);
  const bool encrypts = direction == Direction::encrypt;
  int written = 0;
  return EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), nullptr, raw(key), raw(nonce), encrypts ? 1 : 0) == 1 &&
         EVP_CipherUpdate(cipher, data, &written, data, size) == 1 &&
         (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, kTagBytes, data + size) == 1) &&
         EVP_CipherFinal_ex(cipher, data + size, &written) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, kTagBytes, data + size) == 1);
}

}  // namespace

absl::StatusOr<EncryptionKey> EncryptionKey::load(env::FileSystem& files, const std::string& path) {
  if (path.empty()) return EncryptionKey();
  const absl::StatusOr<std::string> text = env::read_file(files, path, 64 << 10);
  if (!text.ok()) return invalid_argument(fmt::format("--backup-key-file: {}", message(text.status())));
  if (trim(*text).size() < kKeyBytes)
    return invalid_argument(fmt::format(
        "--backup-key-file: {} has fewer than {} characters; `openssl rand -hex 32` makes a key", path, kKeyBytes));
  return EncryptionKey(trim(*text));
}

uint64_t EncryptionKey::id() const { return secret_.empty() ? 0 : wire::read_le64(derive("key ID").data()) | 1; }

std::string EncryptionKey::derive(std::string_view purpose) const {
  if (secret_.empty()) return "";
  std::string key(kKeyBytes, '\0');
  CHECK(HMAC(EVP_sha256(), secret_.data(), static_cast<int>(secret_.size()), raw(purpose), purpose.size(),
             reinterpret_cast<unsigned char*>(key.data()), nullptr) != nullptr);
  return key;
}

std::string TimelineId::text() const { return fmt::format("{:x}-{}", cluster.value, number); }

std::optional<TimelineId> TimelineId::parse(std::string_view text) {
  TimelineId id;
  const char* const dash = std::from_chars(text.begin(), text.end(), id.cluster.value, 16).ptr;
  if (dash != text.end()) std::from_chars(dash + 1, text.end(), id.number);
  return id.text() == text && id.number <= UINT32_MAX ? std::optional(id) : std::nullopt;
}

std::string object_directory(const TimelineId& timeline, ObjectKind kind) {
  return timeline.text() + (kind == ObjectKind::log ? "/log/" : "/snapshots/");
}

std::string name_of(const TimelineId& timeline, ObjectKind kind, uint64_t sequence) {
  return fmt::format("{}{:012}", object_directory(timeline, kind), sequence);
}

LogPosition position_of(const raft::Entry& entry, const EncryptionKey& key) {
  std::string bytes;
  encode_entry(entry, bytes);
  bytes += key.derive("position");
  std::array<char, SHA256_DIGEST_LENGTH> digest = {};
  SHA256(raw(bytes), bytes.size(), reinterpret_cast<unsigned char*>(digest.data()));
  return {entry.index, wire::read_le64(digest.data())};
}

std::string RestorePoint::text() const { return fmt::format("revision {} at {}", revision.value, utc_text(time)); }

absl::StatusOr<ObjectHeader> read_header(ObjectStore& store, const std::string& name) {
  const absl::StatusOr<std::string> bytes = read_range(store, name, 0, kHeaderBytes);
  return bytes.ok() ? decode_header(*bytes, name) : bytes.status();
}

absl::Status check_key(const ObjectHeader& header, const EncryptionKey& key) {
  if (header.key_id == key.id()) return absl::OkStatus();
  const std::string why =
      header.key_id == 0 ? "isn't encrypted, so anybody may have written it; leave out --backup-key-file to accept that"
      : key.id() == 0    ? "is encrypted; name its key with --backup-key-file"
                         : fmt::format("needs the key {:016x}, but --backup-key-file has the wrong key {:016x}",
                                       header.key_id, key.id());
  return absl::UnauthenticatedError(fmt::format("the object {} {}", header.name(), why));
}

absl::StatusOr<ObjectWriter> ObjectWriter::create(ObjectStore& store, const EncryptionKey& key,
                                                  const ObjectHeader& header) {
  CHECK(header.key_id == key.id());
  auto upload = store.create(header.name());
  RETURN_IF_ERROR(upload.status());
  const std::string bytes = encode_header(header);
  RETURN_IF_ERROR((*upload)->write(bytes));
  ObjectWriter writer;
  writer.upload_ = *std::move(upload);
  writer.key_ = key.derive(bytes);
  writer.crc_ = crc32c_extend(0, std::string_view(bytes).substr(0, kHeaderBytes - kNumberBytes));
  writer.stored_bytes_ = bytes.size();
  return writer;
}

absl::Status ObjectWriter::write_frame(std::string_view bytes) {
  for (; bytes.size() > kFrameBytesMax; bytes.remove_prefix(kFrameBytesMax))
    RETURN_IF_ERROR(write_frame(bytes.substr(0, kFrameBytesMax)));
  const size_t capacity = ZSTD_compressBound(bytes.size());
  buffer_.resize(std::max(buffer_.size(), capacity + kTagBytes));
  size_t size = ZSTD_compress(buffer_.data(), capacity, bytes.data(), bytes.size(), kCompressionLevel);
  if (ZSTD_isError(size) != 0) return absl::InternalError(ZSTD_getErrorName(size));
  if (!key_.empty()) {
    size += kTagBytes;
    if (!run_cipher(Direction::encrypt, key_, frames_++, {buffer_.data(), size}))
      return absl::InternalError("OpenSSL can't encrypt with AES-256-GCM");
  }
  const std::string_view frame(buffer_.data(), size);
  crc_ = crc32c_extend(crc_, frame);
  std::string front;
  wire::append_le64(front, uint64_t{crc_} << 32 | size);
  stored_bytes_ += front.size() + size;
  RETURN_IF_ERROR(upload_->write(front));
  return upload_->write(frame);
}

absl::Status ObjectWriter::finish() {
  RETURN_IF_ERROR(write_frame(""));
  return upload_->finish();
}

absl::StatusOr<ObjectReader> ObjectReader::open(ObjectStore& store, const EncryptionKey& key, const std::string& name) {
  ObjectReader reader;
  reader.store_ = &store;
  reader.name_ = name;
  const absl::StatusOr<std::string> bytes = reader.take(kHeaderBytes);
  RETURN_IF_ERROR(bytes.status());
  const absl::StatusOr<ObjectHeader> header = decode_header(*bytes, name);
  RETURN_IF_ERROR(header.status());
  RETURN_IF_ERROR(check_key(*header, key));
  reader.header_ = *header;
  reader.key_ = key.derive(*bytes);
  reader.crc_ = crc32c_extend(0, std::string_view(*bytes).substr(0, kHeaderBytes - kNumberBytes));
  return reader;
}

absl::StatusOr<std::string> ObjectReader::take(size_t size) {
  if (buffer_.size() - taken_ < size) {
    const absl::StatusOr<std::string> range = read_range(*store_, name_, offset_, kRangeBytes);
    RETURN_IF_ERROR(range.status());
    offset_ += range->size();
    buffer_.erase(0, std::exchange(taken_, 0)).append(*range);
    if (buffer_.size() < size) return corrupted(name_, "its end is missing");
  }
  return buffer_.substr(std::exchange(taken_, taken_ + size), size);
}

absl::StatusOr<std::string> ObjectReader::next_frame() {
  const absl::StatusOr<std::string> front = take(kNumberBytes);
  RETURN_IF_ERROR(front.status());
  const uint64_t crc_and_size = wire::read_le64(front->data());
  size_t size = crc_and_size & UINT32_MAX;
  if (size > ZSTD_compressBound(kFrameBytesMax) + kTagBytes) return corrupted(name_, "a length is wrong");
  absl::StatusOr<std::string> frame = take(size);
  RETURN_IF_ERROR(frame.status());
  crc_ = crc32c_extend(crc_, *frame);
  if (crc_ != crc_and_size >> 32) return corrupted(name_, "a checksum is wrong");
  if (!key_.empty()) {
    if (!run_cipher(Direction::decrypt, key_, frames_++, *frame)) return corrupted(name_, "somebody has changed it");
    size -= kTagBytes;
  }
  const uint64_t length = ZSTD_getFrameContentSize(frame->data(), size);
  std::string bytes(std::min<uint64_t>(length, kFrameBytesMax), '\0');
  if (length != bytes.size() || ZSTD_decompress(bytes.data(), bytes.size(), frame->data(), size) != length)
    return corrupted(name_, "it can't be decompressed");
  return bytes;
}

// The numbers are stored as differences, which compress better.
void encode_time_index(std::span<const TimeIndexEntry> time_index, std::string& out) {
  wire::Writer writer(out);
  writer.varint(time_index.size());
  TimeIndexEntry last;
  for (const TimeIndexEntry& mark : time_index) {
    writer.varint(mark.index - last.index);
    writer.varint(static_cast<uint64_t>(mark.restore_point.time - last.restore_point.time));
    writer.varint(static_cast<uint64_t>(mark.restore_point.revision - last.restore_point.revision));
    writer.varint(mark.rules.release.minor);
    writer.varint(mark.rules.release.patch);
    writer.varint(mark.rules.last_alarm);
    writer.varint(mark.is_late ? 1 : 0);
    last = mark;
  }
}

void encode_entry(const raft::Entry& entry, std::string& out) {
  std::array<char, 3 * wire::kVarintBytesMax> front = {};
  char* end = front.data();
  for (const uint64_t number : {entry.term.value, static_cast<uint64_t>(entry.type), uint64_t{entry.data.size()}})
    end = wire::write_varint(end, number);
  out.append(front.data(), static_cast<size_t>(end - front.data())).append(entry.data.view());
}

std::optional<LogBatch> decode_batch(std::string_view bytes, Index previous) {
  bool is_valid = true;
  const auto number = [&](uint64_t most = UINT64_MAX) {
    uint64_t value = 0;
    is_valid = is_valid && wire::consume_varint(bytes, value) && value <= most;
    return is_valid ? value : 0;
  };
  LogBatch batch;
  uint64_t index = 0, time = 0, revision = 0;
  for (uint64_t left = number(kBatchItemsMax); left > 0 && is_valid; --left) {
    index += number(UINT64_MAX - index);
    time += number();
    revision += number();
    batch.time_index.push_back({Index(index),
                                {static_cast<int64_t>(time), Revision(static_cast<int64_t>(revision))},
                                {{static_cast<uint16_t>(number(UINT16_MAX)), static_cast<uint16_t>(number(UINT16_MAX))},
                                 static_cast<uint8_t>(number(UINT8_MAX))},
                                number(1) == 1});
  }
  while (is_valid && !bytes.empty()) {
    const Term term(number());
    const auto type = static_cast<raft::EntryType>(number(static_cast<uint64_t>(raft::EntryType::conf_change_v2)));
    const uint64_t size = number();
    if (size > bytes.size() || previous >= Index(index) || batch.entries.size() == kBatchItemsMax) return std::nullopt;
    batch.entries.push_back({term, ++previous, type, false, SharedBytes(bytes.substr(0, size))});
    bytes.remove_prefix(size);
  }
  if (!is_valid) return std::nullopt;
  return batch;
}

absl::StatusOr<LogBatch> read_batch(ObjectReader& reader, const EncryptionKey& key) {
  const ObjectHeader& header = reader.header();
  std::string bytes;
  for (;;) {
    const absl::StatusOr<std::string> frame = reader.next_frame();
    RETURN_IF_ERROR(frame.status());
    if (frame->empty()) break;
    if (bytes.append(*frame).size() > kBatchBytesMax) return corrupted(header.name(), "it is too large");
  }
  std::optional<LogBatch> batch = decode_batch(bytes, header.previous.index);
  if (!batch || header.end != (batch->entries.empty() ? header.previous : position_of(batch->entries.back(), key)))
    return corrupted(header.name(), "its entries are malformed");
  return *std::move(batch);
}

}  // namespace holdfast::backup
