#include "cluster/repair_messages.h"

#include "base/crc32c.h"
#include "base/wire.h"

namespace holdfast::cluster {

namespace {

enum RequestField : uint8_t {
  kCluster = 1,
  kMember,
  kKind,
  kKey,
  kIndex,
  kOffset,
  kGapBucket,
  kGapFrom,
  kGapTo,
  kGapRecords,
  kFirstIndex,
  kTerm,
  kCommittedTerm,
  kCommittedIndex
};
enum ResponseField : uint8_t {
  kRecordKey = 1,
  kRecordValue,
  kSnapshot,
  kBytes,
  kPiece,
  kRecordBucket,
  kEntry,
  kBeforeTerm,
  kSummary,
  kLogEnd,
  kVoter,
  kLineage
};
// Bounds the memory for a response with tiny records or entries.
constexpr size_t kResponseItemsMax = 1 << 20;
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

auto numbers_of(auto& s) {
  return std::array{&s.member.value,     &s.term.value,           &s.last.term.value,
                    &s.last.index.value, &s.committed.term.value, &s.committed.index.value,
                    &s.applied.value};
}

std::string pack(const auto& numbers) {
  std::string bytes;
  for (const uint64_t* number : numbers) wire::Writer(bytes).varint(*number);
  return bytes;
}

bool unpack(std::string_view bytes, const auto& numbers) {
  return std::ranges::all_of(numbers, [&](uint64_t* number) { return wire::consume_varint(bytes, *number); });
}

void decode_log_field(const wire::Field& field, RepairRequest& request) {
  if (field.number == kIndex) request.index = Index(field.varint);
  if (field.number == kFirstIndex) request.first = Index(field.varint);
  if (field.number == kTerm) request.term = Term(field.varint);
  if (field.number == kCommittedTerm) request.committed.term = Term(field.varint);
  if (field.number == kCommittedIndex) request.committed.index = Index(field.varint);
}

// Returns false if the field is malformed.
bool decode_log_field(const wire::Field& field, RepairResponse& response) {
  if (field.number == kSummary) return unpack(field.bytes, numbers_of(response.summary));
  if (field.number == kVoter) response.summary.voters.emplace(field.varint);
  if (field.number == kLineage) response.summary.lineage = membership::Lineage::decode(field.bytes);
  if (field.number == kLogEnd)
    response.summary.end =
        static_cast<wal::LogEnd>(std::min(field.varint, static_cast<uint64_t>(wal::LogEnd::corrupt)));
  if (field.number == kEntry) {
    absl::StatusOr<raft::Entry> entry = wal::decode_entry(field.bytes);
    return entry.ok() && response.fragments.add(*std::move(entry));
  }
  if (field.number != kBeforeTerm) return true;
  Term term;
  raft::EntryId before;
  if (!unpack(field.bytes, std::array{&term.value, &before.term.value, &before.index.value})) return false;
  response.fragments.before_term[term] = before;
  return before.term < term;
}

}  // namespace

std::string_view name(RepairRequest::Kind kind) {
  constexpr std::string_view kNames[] = {"records", "snapshot", "snapshot piece", "records", "summary", "entries"};
  return kNames[static_cast<size_t>(kind)];
}

absl::Status check_requester(RepairRequest::Kind kind, RepairRequester requester) {
  if (kind == RepairRequest::Kind::summary || (!requester.is_donor && (requester.is_member || requester.may_be_new)))
    return absl::OkStatus();
  return absl::PermissionDeniedError("repair data is sent only to the other members of the cluster");
}

std::string encode(const RepairRequest& request) {
  std::string bytes;
  wire::Writer writer(bytes);
  writer.put_uint64(kCluster, request.cluster.value);
  writer.put_uint64(kMember, request.member.value);
  writer.put_uint64(kKind, static_cast<uint64_t>(request.kind));
  for (const std::string& key : request.keys) writer.put_bytes(kKey, key);
  writer.put_uint64(kIndex, request.index.value);
  writer.put_uint64(kOffset, request.offset);
  for (const backend::Gap& gap : request.gaps) {
    writer.put_uint64(kGapBucket, static_cast<uint64_t>(gap.bucket));
    writer.put_bytes(kGapFrom, gap.from);
    writer.put_bytes(kGapTo, gap.to);
    writer.put_uint64(kGapRecords, gap.records_max);
  }
  writer.put_nonzero_uint64(kFirstIndex, request.first.value);
  writer.put_nonzero_uint64(kTerm, request.term.value);
  writer.put_nonzero_uint64(kCommittedTerm, request.committed.term.value);
  writer.put_nonzero_uint64(kCommittedIndex, request.committed.index.value);
  return with_checksum(std::move(bytes));
}

std::string encode(const RepairResponse& response) {
  std::string bytes;
  wire::Writer writer(bytes);
  for (const auto& [bucket, key, value] : response.records) {
    writer.put_uint64(kRecordBucket, static_cast<uint64_t>(bucket));
    writer.put_bytes(kRecordKey, key);
    writer.put_bytes(kRecordValue, value);
  }
  writer.put_nonempty_bytes(kSnapshot, response.snapshot);
  writer.put_nonzero_uint64(kBytes, response.bytes);
  writer.put_nonempty_bytes(kPiece, response.piece);
  writer.put_bytes(kSummary, pack(numbers_of(response.summary)));
  writer.put_uint64(kLogEnd, static_cast<uint64_t>(response.summary.end));
  writer.put_nonempty_bytes(kLineage, response.summary.lineage.encode());
  for (const MemberId voter : response.summary.voters) writer.put_uint64(kVoter, voter.value);
  for (const auto& [id, entry] : response.fragments.entries) writer.put_bytes(kEntry, raft::encoded(entry));
  for (const auto& [term, before] : response.fragments.before_term)
    writer.put_bytes(kBeforeTerm, pack(std::array{&term.value, &before.term.value, &before.index.value}));
  return with_checksum(std::move(bytes));
}

std::optional<RepairRequest> decode_repair_request(std::string_view bytes) {
  constexpr size_t kBytesMax = 128 << 10;
  if (bytes.size() > kBytesMax || !remove_checksum(bytes)) return std::nullopt;
  RepairRequest request;
  wire::Reader reader(bytes);
  for (wire::Field field; reader.next(field);) {
    if (field.number == kKind && field.varint > static_cast<uint64_t>(RepairRequest::Kind::entries))
      return std::nullopt;
    if (field.number == kCluster) request.cluster = ClusterId(field.varint);
    if (field.number == kMember) request.member = MemberId(field.varint);
    if (field.number == kKind) request.kind = static_cast<RepairRequest::Kind>(field.varint);
    if (field.number == kKey) request.keys.emplace_back(field.bytes);
    decode_log_field(field, request);
    if (field.number == kOffset) request.offset = field.varint;
    if (field.number == kGapBucket) {
      if (field.varint >= backend::kBucketCount || request.gaps.size() == backend::Gap::kCountMax) return std::nullopt;
      request.gaps.emplace_back().bucket = static_cast<backend::Bucket>(field.varint);
    }
    if (request.gaps.empty()) continue;
    if (field.number == kGapFrom) request.gaps.back().from = field.bytes;
    if (field.number == kGapTo) request.gaps.back().to = field.bytes;
    if (field.number == kGapRecords) request.gaps.back().records_max = field.varint;
  }
  if (!reader.ok() || request.keys.size() > RepairRequest::kKeysMax) return std::nullopt;
  return request;
}

std::optional<RepairResponse> decode_repair_response(std::string_view bytes) {
  if (!remove_checksum(bytes)) return std::nullopt;
  RepairResponse response;
  std::string_view key;
  backend::Bucket bucket = backend::Bucket::key;
  size_t fields = 0;
  wire::Reader reader(bytes);
  for (wire::Field field; reader.next(field);) {
    if (++fields > kResponseItemsMax) return std::nullopt;
    if (!decode_log_field(field, response) || (field.number == kRecordBucket && field.varint >= backend::kBucketCount))
      return std::nullopt;
    if (field.number == kRecordBucket) bucket = static_cast<backend::Bucket>(field.varint);
    if (field.number == kRecordKey) key = field.bytes;
    if (field.number == kRecordValue) response.records.push_back({bucket, std::string(key), std::string(field.bytes)});
    if (field.number == kSnapshot) response.snapshot = field.bytes;
    if (field.number == kBytes) response.bytes = field.varint;
    if (field.number == kPiece) response.piece = field.bytes;
  }
  if (!reader.ok()) return std::nullopt;
  return response;
}

void send_repair_request(RemoteCluster& remote, const RemoteCluster::Request& to, const RepairRequest& request,
                         RemoteCluster::Done<RepairResponse> done) {
  remote.request_repair(
      to, encode(request), [done = std::move(done)](const absl::StatusOr<std::string>& bytes) mutable {
        if (!bytes.ok()) return done(bytes.status());
        std::optional<RepairResponse> response = decode_repair_response(*bytes);
        response ? done(*std::move(response)) : done(absl::DataLossError("the response is malformed"));
      });
}

RepairResponse donate_records(const RepairRequest& request, const Thresholds& thresholds,
                              absl::FunctionRef<void(const backend::Gap&, backend::Visitor)> scan) {
  constexpr size_t kRecordOverheadBytes = 128;
  const size_t bytes_max = request.gaps.empty() ? thresholds.repair_piece_bytes : thresholds.donated_gap_bytes();
  std::vector<backend::Gap> gaps = request.gaps;
  for (const std::string& key : request.keys) gaps.push_back({.from = key, .to = key + '\0', .records_max = 1});
  RepairResponse response;
  size_t bytes = 0;
  for (backend::Gap& gap : gaps) {
    if (bytes >= bytes_max || gap.records_max == 0) continue;
    scan(gap, [&](std::string_view key, std::string_view value) {
      response.records.push_back({gap.bucket, std::string(key), std::string(value)});
      bytes += kRecordOverheadBytes + key.size() + value.size();
      --gap.records_max;
      return gap.records_max != 0 && bytes < bytes_max;
    });
  }
  return response;
}

absl::StatusOr<RepairResponse> donate_entries(env::FileSystem& files, const MemberConfig& config,
                                              const RepairRequest& request) {
  auto fragments = wal::read_fragments(files, config.wal_path(), request.first, request.index,
                                       config.thresholds.donated_entry_bytes());
  if (!fragments.ok()) return fragments.status();
  return RepairResponse{.fragments = *std::move(fragments)};
}

env::Counter& repairs_counter(env::Metrics& metrics, const char* kind) {
  return metrics.counter("holdfast_backend_repairs_total",
                         "Completed repairs of corrupt records, pages, whole databases and WALs.", {{"kind", kind}});
}

}  // namespace holdfast::cluster
