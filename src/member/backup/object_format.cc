#include "backup/object_format.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <zstd.h>

#include <algorithm>
#include <array>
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
constexpr size_t kNumberBytes = 8, kSaltBytes = 16, kHeaderBytes = 32, kSignatureBytes = 17;
// Limits the memory of a reader. The writer splits larger frames.
constexpr size_t kFrameBytesMax = 1 << 20;
// A batch may end with a request of the largest size that Protobuf allows.
constexpr size_t kBatchBytesMax = size_t{2200} << 20;
// More log entries or time index entries than an uploader puts into a batch.
constexpr size_t kBatchItemsMax = 4'000'000;
constexpr int kCompressionLevel = 1;

const unsigned char* raw(std::string_view text) { return reinterpret_cast<const unsigned char*>(&*text.begin()); }

absl::Status corrupted(const std::string& name, std::string_view why) {
  return absl::DataLossError(fmt::format("the object {} is corrupt: {}", name, why));
}

absl::StatusOr<std::string> read_range(ObjectStore& store, const std::string& name, uint64_t offset, size_t size) {
  absl::StatusOr<std::string> bytes = store.read(name, offset, size);
  if (absl::IsNotFound(bytes.status())) return absl::NotFoundError(fmt::format("the object {} is missing", name));
  return bytes;
}

}  // namespace

bool run_cipher(Direction direction, const std::string& key, uint64_t nonce, std::span<char> frame) {
  if (frame.size() < kTagBytes) return false;
  std::string iv(4, '\0');
  wire::append_le64(iv, nonce);
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> owner(EVP_CIPHER_CTX_new(),
                                                                              EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* const cipher = owner.get();
  auto* const data = reinterpret_cast<unsigned char*>(frame.data());
  const auto size = static_cast<int>(frame.size() - kTagBytes);
  const bool encrypts = direction == Direction::encrypt;
  int written = 0;
  return EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), nullptr, raw(key), raw(iv), encrypts ? 1 : 0) == 1 &&
         EVP_CipherUpdate(cipher, data, &written, data, size) == 1 &&
         (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, kTagBytes, data + size) == 1) &&
         EVP_CipherFinal_ex(cipher, data + size, &written) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, kTagBytes, data + size) == 1);
}

std::string derive_key(std::string_view secret, std::string_view purpose) {
  std::string key(kKeyBytes, '\0');
  CHECK(HMAC(EVP_sha256(), raw(secret), static_cast<int>(secret.size()), raw(purpose), purpose.size(),
             reinterpret_cast<unsigned char*>(key.data()), nullptr) != nullptr);
  return key;
}

uint64_t short_mac(std::string_view secret, std::string_view text) {
  return wire::read_le64(derive_key(secret, text).data());
}

std::string RepositoryKeys::sign(const std::string& name) const {
  return fmt::format("{}-{:016x}", name, short_mac(names, "name " + name));
}

bool RepositoryKeys::has_signed(const std::string& name) const {
  return names.empty() || name == sign(name.substr(0, name.size() - kSignatureBytes));
}

std::string object_directory(const std::string& timeline, ObjectKind kind) {
  return timeline + (kind == ObjectKind::log ? "/log/" : "/snapshots/");
}

std::string shard_directory(const std::string& timeline, uint64_t shard) {
  return fmt::format("{}/log/{:09}/", timeline, shard);
}

void ObjectInfo::choose_name(const RepositoryKeys& keys, env::SecretRandom& random) {
  random.fill(&nonce, sizeof nonce);
  name = keys.sign(fmt::format(
      "{}{:012x}-{:x}-{:x}-{:x}-{:x}-{:x}-{:x}-{:x}-{:x}",
      kind == ObjectKind::log ? shard_directory(timeline, sequence / kShardObjects) : object_directory(timeline, kind),
      sequence, after.value, end.index.value, reached.revision.value, reached.time, uptime.count(), log_bytes,
      end.digest, nonce));
}

std::optional<ObjectInfo> ObjectInfo::parse(const RepositoryKeys& keys, const std::string& directory,
                                            const std::string& file) {
  ObjectInfo object{.kind = directory.ends_with("/snapshots/") ? ObjectKind::snapshot : ObjectKind::log,
                    .timeline = directory.substr(0, directory.find('/')),
                    .name = directory + file};
  std::string_view rest = file;
  const auto take = [&]<class Number>(Number& field, uint64_t most = INT64_MAX / 2) {  // so that sums can't overflow
    uint64_t number = UINT64_MAX;
    const char* const end = std::from_chars(rest.begin(), rest.end(), number, 16).ptr;
    if (end == rest.end() || *end != '-' || number > most) return false;
    rest = {end + 1, rest.end()};
    field = Number(number);
    return true;
  };
  const bool is_valid = take(object.sequence) && take(object.after) && take(object.end.index) &&
                        take(object.reached.revision.value) && take(object.reached.time) && take(object.uptime) &&
                        take(object.log_bytes) && take(object.end.digest, UINT64_MAX) && take(object.nonce, UINT64_MAX);
  if (!is_valid || rest.size() != kSignatureBytes - 1 || !keys.has_signed(object.name)) return std::nullopt;
  return object;
}

LogPosition position_of(const raft::Entry& entry, const RepositoryKeys& keys) {
  std::string bytes = "entry ";
  encode_entry(entry, bytes);
  return {entry.index, short_mac(keys.names, bytes)};
}

std::string RestorePoint::text() const {
  return fmt::format("revision {} at {}", revision.value, time == 0 ? "an unknown time" : utc_text(time));
}

absl::StatusOr<ObjectWriter> ObjectWriter::create(ObjectStore& store, const RepositoryKeys& keys,
                                                  const std::string& name, env::SecretRandom& random) {
  auto upload = store.create(name);
  RETURN_IF_ERROR(upload.status());
  std::string header(kMagic);
  wire::append_le64(header, keys.data.size());
  header.resize(kHeaderBytes);
  random.fill(&header[kHeaderBytes - kSaltBytes], kSaltBytes);
  RETURN_IF_ERROR((*upload)->write(header));
  ObjectWriter writer;
  writer.upload_ = *std::move(upload);
  if (!keys.data.empty()) writer.key_ = derive_key(keys.data.back(), name + header);
  writer.crc_ = crc32c_extend(0, name + header);
  writer.stored_bytes_ = header.size();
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

absl::StatusOr<ObjectReader> ObjectReader::open(ObjectStore& store, const RepositoryKeys& keys,
                                                const std::string& name) {
  ObjectReader reader;
  reader.store_ = &store;
  reader.name_ = name;
  const absl::StatusOr<std::string> header = reader.take(kHeaderBytes);
  RETURN_IF_ERROR(header.status());
  reader.crc_ = crc32c_extend(0, name + *header);
  const uint64_t key = wire::read_le64(&(*header)[kMagic.size()]);
  if (!header->starts_with(kMagic) || (key == 0) != keys.data.empty()) return corrupted(name, "it has no valid header");
  if (key > keys.data.size()) {
    RETURN_IF_ERROR(reader.next_compressed_frame().status());  // its checksum covers the header
    return absl::UnauthenticatedError(fmt::format("the object {} was written after a key rotation", name));
  }
  if (key > 0) reader.key_ = derive_key(keys.data[key - 1], name + *header);
  return reader;
}

absl::StatusOr<uint64_t> ObjectReader::check(ObjectStore& store, const RepositoryKeys& keys, const std::string& name,
                                             uint64_t frames_max) {
  absl::StatusOr<ObjectReader> reader = open(store, keys, name);
  RETURN_IF_ERROR(reader.status());
  for (; frames_max > 0; --frames_max) {
    const absl::StatusOr<std::string> frame = reader->next_compressed_frame();
    RETURN_IF_ERROR(frame.status());
    if (ZSTD_getFrameContentSize(frame->data(), frame->size()) == 0) break;
  }
  return reader->offset_;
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

absl::StatusOr<std::string> ObjectReader::next_compressed_frame() {
  const absl::StatusOr<std::string> front = take(kNumberBytes);
  RETURN_IF_ERROR(front.status());
  const uint64_t crc_and_size = wire::read_le64(front->data());
  const size_t size = crc_and_size & UINT32_MAX;
  if (size > ZSTD_compressBound(kFrameBytesMax) + kTagBytes) return corrupted(name_, "a length is wrong");
  absl::StatusOr<std::string> frame = take(size);
  RETURN_IF_ERROR(frame.status());
  crc_ = crc32c_extend(crc_, *frame);
  if (crc_ != crc_and_size >> 32) return corrupted(name_, "a checksum is wrong");
  if (!key_.empty()) {
    if (!run_cipher(Direction::decrypt, key_, frames_++, *frame)) return corrupted(name_, "somebody has changed it");
    frame->resize(size - kTagBytes);
  }
  return frame;
}

absl::StatusOr<std::string> ObjectReader::next_frame() {
  const absl::StatusOr<std::string> frame = next_compressed_frame();
  RETURN_IF_ERROR(frame.status());
  const size_t size = frame->size();
  const uint64_t length = ZSTD_getFrameContentSize(frame->data(), size);
  std::string bytes(std::min<uint64_t>(length, kFrameBytesMax), '\0');
  if (length != bytes.size() || ZSTD_decompress(bytes.data(), bytes.size(), frame->data(), size) != length)
    return corrupted(name_, "it can't be decompressed");
  return bytes;
}

absl::Status read_back(ObjectStore& store, const RepositoryKeys& keys, const std::string& name) {
  absl::Status status = ObjectReader::check(store, keys, name).status();
  if (absl::IsDataLoss(status)) store.remove({name}).IgnoreError();
  return status;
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
    is_valid = is_valid && std::max(time, revision) <= INT64_MAX / 2;
    batch.time_index.push_back({Index(index),
                                {static_cast<int64_t>(time), Revision(static_cast<int64_t>(revision))},
                                {{static_cast<uint16_t>(number(UINT16_MAX)), static_cast<uint16_t>(number(UINT16_MAX))},
                                 static_cast<uint8_t>(number(UINT8_MAX))}});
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

absl::StatusOr<LogObject> read_log_object(ObjectStore& store, const RepositoryKeys& keys, const ObjectInfo& object) {
  absl::StatusOr<ObjectReader> reader = ObjectReader::open(store, keys, object.name);
  RETURN_IF_ERROR(reader.status());
  std::string bytes;
  for (;;) {
    const absl::StatusOr<std::string> frame = reader->next_frame();
    RETURN_IF_ERROR(frame.status());
    if (frame->empty()) break;
    if (bytes.append(*frame).size() > kBatchBytesMax) return corrupted(object.name, "it is too large");
  }
  std::optional<LogBatch> batch =
      decode_batch(std::string_view(bytes).substr(std::min(bytes.size(), kNumberBytes)), object.after);
  if (!batch || batch->entries.empty() || object.end != position_of(batch->entries.back(), keys))
    return corrupted(object.name, "its entries are malformed");
  return LogObject{{object.after, wire::read_le64(bytes.data())}, *std::move(batch)};
}

}  // namespace holdfast::backup
