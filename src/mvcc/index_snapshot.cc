#include "mvcc/index_snapshot.h"

#include <algorithm>
#include <span>
#include <string>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "mvcc/key_value.h"
#include "mvcc/store.h"

namespace holdfast::mvcc {
namespace {

using backend::Bucket;

// A chunk is a sequence of records, followed by "SIZE" and their CRC-32C in 4 bytes, big-endian. A record is
// eight varints and the end of its key:
//   main revision - that of the previous record, sub revision * 2 + tombstone, main revision - create revision,
//   version, lease, bytes shared with the previous key, number of other bytes, size of the value.
// Holdfast 0.1 wrote zeros for "SIZE", and no size. It treats our chunks as corrupt, and reads their records.
constexpr uint64_t kHasSizes = uint64_t{0x53495a45} << 32;
constexpr size_t kRecordNumbers = 8;
constexpr size_t kChecksumBytes = 8;
constexpr size_t kChunkBytes = 4076;  // an LMDB page without its header and the engine's checksum

class ChunkWriter {
 public:
  explicit ChunkWriter(backend::SideBatch& side) : side_(side) {}

  void add(const RecordSummary& record) {
    if (chunk_.size() + kRecordNumbers * wire::kVarintBytesMax + record.key.size() + kChecksumBytes > kChunkBytes)
      flush();
    const auto main = static_cast<uint64_t>(record.id.revision.main);
    const auto shared = static_cast<size_t>(std::ranges::mismatch(key_, record.key).in1 - key_.begin());
    wire::Writer writer(chunk_);
    writer.varint(main - static_cast<uint64_t>(last_.revision.main));
    writer.varint(static_cast<uint64_t>(record.id.revision.sub) * 2 + record.id.tombstone);
    writer.varint(main - static_cast<uint64_t>(record.created));
    writer.varint(static_cast<uint64_t>(record.version));
    writer.varint(static_cast<uint64_t>(record.lease.value));
    writer.varint(shared);
    writer.varint(record.key.size() - shared);
    writer.varint(record.value_bytes);
    chunk_.append(record.key.substr(shared));
    last_ = record.id;
    key_.assign(record.key);
  }

  void flush() {
    if (chunk_.empty()) return;
    wire::append_be64(chunk_, kHasSizes | crc32c(chunk_));
    side_.puts.push_back({Bucket::index, std::string(backend::RevisionKeyBytes(last_)), std::exchange(chunk_, {})});
    last_ = {};
    key_.clear();
  }

 private:
  backend::SideBatch& side_;
  std::string chunk_;
  RevisionKey last_;  // of the last record in chunk_
  std::string key_;   // of the same
};

// A corrupt record counts without its value.
size_t read_value_bytes(backend::Engine::Reader* state, const RevisionKey& id) {
  if (state == nullptr || id.tombstone) return 0;
  std::string_view bytes;
  KeyValueView pair;
  if (state->get(Bucket::key, backend::RevisionKeyBytes(id), bytes) && decode(bytes, pair)) return pair.value.size();
  state->take_error().IgnoreError();
  return 0;
}

// Returns false and visits nothing if the chunk is corrupt. `state` may be null, if the sizes aren't needed.
bool visit_chunk(backend::Engine::Reader* state, std::string_view chunk,
                 absl::FunctionRef<void(const RecordSummary&)> visit) {
  if (chunk.size() <= kChecksumBytes) return false;
  chunk.remove_suffix(kChecksumBytes);
  const uint64_t format = wire::read_be64(chunk.data() + chunk.size()) ^ crc32c(chunk);
  const bool is_old = format == 0;
  if (!is_old && format != kHasSizes) return false;
  uint64_t main = 0;
  std::string key;
  while (!chunk.empty()) {
    uint64_t numbers[kRecordNumbers] = {};
    for (uint64_t& number : std::span(numbers, kRecordNumbers - is_old)) CHECK(wire::consume_varint(chunk, number));
    const auto [step, sub, age, version, lease, shared, others, value_bytes] = numbers;
    CHECK(shared <= key.size() && others <= chunk.size());
    main += step;
    key.erase(shared).append(chunk.substr(0, others));
    chunk.remove_prefix(others);
    const RevisionKey id{{static_cast<int64_t>(main), static_cast<int64_t>(sub / 2)}, sub % 2 == 1};
    visit({.id = id,
           .key = key,
           .created = static_cast<int64_t>(main - age),
           .version = static_cast<int64_t>(version),
           .lease = LeaseId(static_cast<int64_t>(lease)),
           .value_bytes = is_old ? read_value_bytes(state, id) : value_bytes,
           .is_from_old_chunk = is_old});
  }
  return true;
}

std::string key_after(std::string_view key) { return std::string(key) + '\0'; }

std::string first_revision_key() { return std::string(backend::RevisionKeyBytes(RevisionPair{1, 0})); }

// Visits the records of Bucket::key in [from, to) until `bytes_max` bytes are read. Returns the bytes read.
absl::StatusOr<uint64_t> visit_records(backend::Engine::Reader& state, std::string_view from, std::string_view to,
                                       uint64_t bytes_max, absl::FunctionRef<void(const RecordSummary&)> visit) {
  absl::StatusOr<uint64_t> bytes = 0;
  state.scan(Bucket::key, from, to, [&](std::string_view key, std::string_view value) {
    RevisionKey id;
    KeyValueView pair;
    if (!decode_record(key, value, id, pair)) {
      bytes = backend::corruption_error(
          fmt::format("mvcc: the record of revision {}.{} is damaged", id.revision.main, id.revision.sub));
      return false;
    }
    visit({id, pair.key, pair.create_revision.value, pair.version, pair.lease, pair.value.size()});
    *bytes += value.size();
    return *bytes < bytes_max;
  });
  if (state.has_error()) return state.take_error();
  return bytes;
}

// A record without a key is the empty one with which a restore raises the revision.
size_t stored_bytes(const RecordSummary& record) {
  if (record.id.tombstone || record.key.empty()) return encoded_size({.key = record.key});
  const size_t others = encoded_size({.key = record.key,
                                      .create_revision = Revision(record.created),
                                      .mod_revision = Revision(record.id.revision.main),
                                      .version = record.version,
                                      .lease = record.lease});
  return record.value_bytes == 0 ? others : others + 1 + wire::varint_size(record.value_bytes) + record.value_bytes;
}

bool list_records(std::string_view chunk, absl::FunctionRef<void(const RevisionKey&, size_t)> visit) {
  bool has_sizes = false;
  visit_chunk(nullptr, chunk, [&](const RecordSummary& record) {
    has_sizes = !record.is_from_old_chunk;
    if (has_sizes) visit(record.id, stored_bytes(record));
  });
  return has_sizes;
}

int64_t revision_of(std::string_view prefix) {
  constexpr uint32_t kModRevision = 3;
  wire::Reader reader(prefix);
  for (wire::Field field; reader.next(field);)
    if (field.number == kModRevision) return static_cast<int64_t>(field.varint);
  return 0;
}

}  // namespace

const backend::RecordFormat kRecordFormat{.list_records = list_records, .revision_of = revision_of};

void visit_indexed_records(std::string_view chunk,
                           absl::FunctionRef<void(const RevisionKey&, std::string_view key)> visit) {
  visit_chunk(nullptr, chunk, [&](const RecordSummary& record) { visit(record.id, record.key); });
}

absl::StatusOr<uint64_t> visit_summaries(backend::Engine::Reader& state,
                                         absl::FunctionRef<void(const RecordSummary&)> visit) {
  state.prefetch(Bucket::index);  // the chunks are spread over the file
  std::string from = first_revision_key();
  uint64_t records = 0;
  state.scan(Bucket::key, {}, from, [&](std::string_view, std::string_view) { return ++records != 0; });
  (void)state.take_error();  // the scan looks at one record more, which the snapshot may cover
  const auto count = [&](const RecordSummary& record) {
    ++records;
    visit(record);
  };
  absl::Status status;
  state.scan(Bucket::index, {}, {}, [&](std::string_view last, std::string_view chunk) {
    coverage_probe<"mvcc.index_restored_from_snapshot">();
    if (!visit_chunk(&state, chunk, count))
      status = visit_records(state, from, key_after(last), UINT64_MAX, count).status();
    from = key_after(last);
    return status.ok();
  });
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(state.take_error());
  absl::StatusOr<uint64_t> bytes = visit_records(state, from, {}, UINT64_MAX, count);
  if (!bytes.ok() || records == state.count(Bucket::key)) return bytes;
  return backend::corruption_error(
      fmt::format("mvcc: {} records were found instead of {}", records, state.count(Bucket::key)));
}

absl::StatusOr<bool> extend_index_snapshot(backend::Engine::Reader& state, uint64_t bytes_max,
                                           backend::SideBatch& side) {
  std::string from = first_revision_key();
  state.scan_back(Bucket::index, {}, [&](std::string_view last, std::string_view) {
    from = key_after(last);
    return false;
  });
  RETURN_IF_ERROR(state.take_error());
  ChunkWriter writer(side);
  // The snapshot ends before a corrupt record, so that the next start reports it.
  const auto bytes =
      visit_records(state, from, {}, bytes_max, [&](const RecordSummary& record) { writer.add(record); });
  writer.flush();
  return bytes.ok() && *bytes >= bytes_max;
}

backend::SideBatch upgrade_index_snapshot(backend::Engine::Reader& state, std::string& from) {
  constexpr size_t kChunksMax = 64;
  backend::SideBatch side;
  ChunkWriter writer(side);
  state.scan(Bucket::index, std::string(from), {}, [&](std::string_view last, std::string_view chunk) {
    if (visit_chunk(&state, chunk, [&](const RecordSummary& record) { writer.add(record); }))
      side.erased_chunks.emplace_back(last);
    else
      writer.flush();
    from = key_after(last);
    return side.erased_chunks.size() < kChunksMax;
  });
  writer.flush();
  return state.take_error().ok() ? side : backend::SideBatch();
}

absl::Status compact_index_snapshot(backend::Engine::Reader& state, backend::SideBatch& side) {
  if (side.erased.empty()) return absl::OkStatus();
  const backend::RevisionKeyBytes first_erased(side.erased.front()), last_erased(side.erased.back());
  ChunkWriter writer(side);
  auto erased = side.erased.begin();
  const auto keep_others = [&](const RecordSummary& record) {
    while (erased != side.erased.end() && *erased < record.id) ++erased;
    if (erased == side.erased.end() || record.id < *erased) writer.add(record);
  };
  state.scan(Bucket::index, first_erased, {}, [&](std::string_view last, std::string_view chunk) {
    if (visit_chunk(&state, chunk, keep_others)) {
      coverage_probe<"mvcc.index_snapshot_compacted">();
      side.erased_chunks.emplace_back(last);
    } else {
      // An empty chunk takes its place, which can never be mistaken for a valid one.
      writer.flush();
      side.puts.push_back({Bucket::index, std::string(last), {}});
    }
    return last < last_erased.view();
  });
  writer.flush();
  return state.take_error();
}

}  // namespace holdfast::mvcc
