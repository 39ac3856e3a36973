#include "cluster/repair_messages.h"

#include "base/crc32c.h"
#include "base/wire.h"

namespace holdfast::cluster {

namespace {

enum RequestField : uint8_t { kCluster = 1, kMember, kKind, kKey, kIndex, kOffset };
enum ResponseField : uint8_t { kRecordKey = 1, kRecordValue, kSnapshot, kBytes, kPiece };
constexpr size_t kChecksumBytes = 8;

std::string with_checksum(std::string bytes) {
  wire::append_le64(bytes, crc32c(bytes));
  return bytes;
}

bool remove_checksum(std::string_view& bytes) {
  if (bytes.size() < kChecksumBytes) return false;
  bytes.remove_suffix(kChecksumBytes);
  return wire::read_le64(bytes.data() + bytes.size()) == crc32c(bytes);
}

}  // namespace

std::string encode(const RepairRequest& request) {
  std::string bytes;
  wire::Writer writer(bytes);
  writer.put_uint64(kCluster, request.cluster.value);
  writer.put_uint64(kMember, request.member.value);
  writer.put_uint64(kKind, static_cast<uint64_t>(request.kind));
  for (const std::string& key : request.keys) writer.put_bytes(kKey, key);
  writer.put_uint64(kIndex, request.index.value);
  writer.put_uint64(kOffset, request.offset);
  return with_checksum(std::move(bytes));
}

std::string encode(const RepairResponse& response) {
  std::string bytes;
  wire::Writer writer(bytes);
  for (const auto& [key, value] : response.records) {
    writer.put_bytes(kRecordKey, key);
    writer.put_bytes(kRecordValue, value);
  }
  writer.put_nonempty_bytes(kSnapshot, response.snapshot);
  writer.put_nonzero_uint64(kBytes, response.bytes);
  writer.put_nonempty_bytes(kPiece, response.piece);
  return with_checksum(std::move(bytes));
}

std::optional<RepairRequest> decode_repair_request(std::string_view bytes) {
  constexpr size_t kBytesMax = 4096;
  if (bytes.size() > kBytesMax || !remove_checksum(bytes)) return std::nullopt;
  RepairRequest request;
  wire::Reader reader(bytes);
  for (wire::Field field; reader.next(field);) {
    if (field.number == kKind && field.varint > static_cast<uint64_t>(RepairRequest::Kind::piece)) return std::nullopt;
    if (field.number == kCluster) request.cluster = ClusterId(field.varint);
    if (field.number == kMember) request.member = MemberId(field.varint);
    if (field.number == kKind) request.kind = static_cast<RepairRequest::Kind>(field.varint);
    if (field.number == kKey) request.keys.emplace_back(field.bytes);
    if (field.number == kIndex) request.index = Index(field.varint);
    if (field.number == kOffset) request.offset = field.varint;
  }
  if (!reader.ok() || request.keys.size() > RepairRequest::kKeysMax) return std::nullopt;
  return request;
}

std::optional<RepairResponse> decode_repair_response(std::string_view bytes) {
  if (!remove_checksum(bytes)) return std::nullopt;
  RepairResponse response;
  std::string_view key;
  wire::Reader reader(bytes);
  for (wire::Field field; reader.next(field);) {
    if (response.records.size() > RepairRequest::kKeysMax) return std::nullopt;
    if (field.number == kRecordKey) key = field.bytes;
    if (field.number == kRecordValue) response.records.emplace_back(key, field.bytes);
    if (field.number == kSnapshot) response.snapshot = field.bytes;
    if (field.number == kBytes) response.bytes = field.varint;
    if (field.number == kPiece) response.piece = field.bytes;
  }
  if (!reader.ok()) return std::nullopt;
  return response;
}

env::Counter& repairs_counter(env::Metrics& metrics, const char* kind) {
  return metrics.counter("holdfast_backend_repairs_total",
                         "Damaged records and databases that were replaced by those of another member.",
                         {{"kind", kind}});
}

}  // namespace holdfast::cluster
