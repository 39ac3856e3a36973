#include "mvcc/index_snapshot.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <span>
#include <string>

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

// A chunk is a sequence of records and a trailer. A record is nine varints, its CRC in 4 bytes, and the end of its key:
//   main revision - that of the previous record, sub revision * 2 + tombstone, main revision - create revision,
//   version, lease, bytes shared with the previous key, number of other bytes, size of the value,
//   (RecordsChecksum::bytes - size of the value) * 2 + lacks_key, where 0 stands for an unknown checksum.
// The trailer is three numbers of 8 bytes, big-endian: the bytes of all records' RecordsChecksum, or 0 if it is unknown;
// their number and its CRC; "HASH" and the CRC of the chunk before that.
// Holdfast 0.1 wrote only seven varints and the key, and only the last number, with zeros for "HASH".
constexpr uint64_t kHashFormat = 0x48415348;
constexpr size_t kRecordNumbers = 9, kOldRecordNumbers = 7;
constexpr size_t kNumberBytes = 8, kTrailerBytes = 3 * kNumberBytes;
constexpr size_t kChunkBytes = 4076;  // an LMDB page without its header and the engine's checksum

// A second copy of such a key would take a large part of the database.
bool is_long_key(const RecordSummary& record) {
  return !record.id.tombstone && record.key.size() > std::max<size_t>(512, record.value_bytes / 8);
}

class ChunkWriter {
 public:
  explicit ChunkWriter(backend::SideBatch& side) : side_(side) {}

  void add(const RecordSummary& record) {
    const bool is_known = record.checksum.bytes != 0, lacks_key = record.lacks_key || (is_known && is_long_key(record));
    const std::string_view key = lacks_key ? "" : record.key;
    char numbers[kRecordNumbers * wire::kVarintBytesMax + sizeof(uint32_t)];
    if (chunk_.size() + sizeof numbers + key.size() + kTrailerBytes > kChunkBytes) flush();
    const auto main = static_cast<uint64_t>(record.id.revision.main);
    const auto shared = static_cast<size_t>(std::ranges::mismatch(key_, key).in1 - key_.begin());
    char* end = numbers;
    for (const uint64_t number :
         {main - static_cast<uint64_t>(last_.revision.main),
          static_cast<uint64_t>(record.id.revision.sub) * 2 + record.id.tombstone,
          main - static_cast<uint64_t>(record.created), static_cast<uint64_t>(record.version),
          static_cast<uint64_t>(record.lease.value), shared, key.size() - shared, record.value_bytes,
          is_known ? (record.checksum.bytes - record.value_bytes) * 2 + lacks_key : 0})
      end = wire::write_varint(end, number);
    std::memcpy(end, &record.checksum.crc, sizeof(uint32_t));
    chunk_.append(numbers, static_cast<size_t>(end - numbers) + sizeof(uint32_t)).append(key.substr(shared));
    last_ = record.id;
    key_.assign(key);
    checksum_.append(record.checksum);
    is_known_ = is_known_ && is_known;
    ++count_;
  }

  // True if the current chunk has records, and ample space for those of `other`.
  bool can_merge(std::string_view other) const {
    return !chunk_.empty() && chunk_.size() + other.size() < kChunkBytes * 3 / 4;
  }

  void flush() {
    if (chunk_.empty()) return;
    wire::append_be64(chunk_, std::exchange(is_known_, true) ? checksum_.bytes : 0);
    wire::append_be64(chunk_, std::exchange(count_, 0) << 32 | checksum_.crc);
    wire::append_be64(chunk_, kHashFormat << 32 | crc32c(chunk_));
    side_.puts.push_back({Bucket::index, std::string(backend::RevisionKeyBytes(last_)), chunk_});
    chunk_.clear();
    last_ = {};
    key_.clear();
    checksum_ = {};
  }

 private:
  backend::SideBatch& side_;
  std::string chunk_;
  RevisionKey last_;  // of the last record in chunk_
  std::string key_;   // of the same
  RecordsChecksum checksum_;
  bool is_known_ = true;
  uint64_t count_ = 0;
};

absl::Status read_pair(backend::Engine::Reader& state, const RevisionKey& id, KeyValueView& pair) {
  std::string_view bytes;
  if (state.get(Bucket::key, backend::RevisionKeyBytes(id), bytes) && decode(bytes, pair)) return absl::OkStatus();
  state.take_error().IgnoreError();
  return backend::corruption_error(
      fmt::format("mvcc: the record of revision {}.{} is corrupt", id.revision.main, id.revision.sub));
}

struct Chunk {
  // Returns nothing if the bytes are corrupt.
  static std::optional<Chunk> parse(std::string_view bytes) {
    const auto take_number = [&] {
      bytes.remove_suffix(kNumberBytes);
      return wire::read_be64(bytes.data() + bytes.size());
    };
    if (bytes.size() <= kNumberBytes) return std::nullopt;
    const uint64_t last = take_number(), format = last >> 32;
    if (static_cast<uint32_t>(last) != crc32c(bytes)) return std::nullopt;
    if (format == 0) return Chunk{bytes, kOldRecordNumbers};
    if (format != kHashFormat || bytes.size() < kTrailerBytes) return std::nullopt;
    const uint64_t count_and_crc = take_number(), record_bytes = take_number();
    return Chunk{bytes,
                 kRecordNumbers,
                 static_cast<int64_t>(count_and_crc >> 32),
                 {static_cast<uint32_t>(count_and_crc), record_bytes}};
  }

  // If `state` isn't null, it supplies what an old chunk lacks, except for corrupt records.
  // Stops at a malformed record. visit_summaries() then counts too few, and reports corruption at startup.
  void visit(backend::Engine::Reader* state, absl::FunctionRef<void(const RecordSummary&)> visitor) const {
    const size_t crc_bytes = record_numbers == kRecordNumbers ? sizeof(uint32_t) : 0;
    uint64_t main = 0;
    std::string key;
    for (std::string_view rest = records; !rest.empty();) {
      uint64_t numbers[kRecordNumbers] = {};
      for (uint64_t& number : std::span(numbers, record_numbers))
        if (!wire::consume_varint(rest, number)) return;
      const auto [step, sub, age, version, lease, shared, others, value_bytes, overhead] = numbers;
      if (shared > key.size() || others > rest.size() || crc_bytes > rest.size() - others) return;
      main += step;
      key.erase(shared).append(rest.substr(crc_bytes, others));
      RecordSummary record{.id = {{static_cast<int64_t>(main), static_cast<int64_t>(sub / 2)}, sub % 2 == 1},
                           .key = key,
                           .created = static_cast<int64_t>(main - age),
                           .version = static_cast<int64_t>(version),
                           .lease = LeaseId(static_cast<int64_t>(lease)),
                           .value_bytes = value_bytes,
                           .checksum = {.bytes = overhead == 0 ? 0 : value_bytes + overhead / 2},
                           .lacks_key = overhead % 2 == 1,
                           .is_from_old_chunk = overhead == 0};
      if (overhead != 0) {
        std::memcpy(&record.checksum.crc, &rest.front(), sizeof(uint32_t));
      } else if (KeyValueView pair; state != nullptr && read_pair(*state, record.id, pair).ok()) {
        record.value_bytes = pair.value.size();
        record.checksum = RecordsChecksum::of(record.id, pair.encoded);
      }
      rest.remove_prefix(crc_bytes + others);
      visitor(record);
    }
  }

  std::string_view records;
  size_t record_numbers;
  int64_t count = 0;
  RecordsChecksum checksum = {};
};

// Returns false and visits nothing if the chunk is corrupt.
bool visit_chunk(backend::Engine::Reader* state, std::string_view bytes,
                 absl::FunctionRef<void(const RecordSummary&)> visit) {
  const std::optional<Chunk> chunk = Chunk::parse(bytes);
  if (chunk) chunk->visit(state, visit);
  return chunk.has_value();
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
          fmt::format("mvcc: the record of revision {}.{} is corrupt", id.revision.main, id.revision.sub));
      return false;
    }
    visit({id, pair.key, pair.create_revision.value, pair.version, pair.lease, pair.value.size(),
           RecordsChecksum::of(id, value)});
    *bytes += value.size();
    return *bytes < bytes_max;
  });
  if (state.has_error()) return state.take_error();
  return bytes;
}

bool list_records(std::string_view bytes, absl::FunctionRef<void(const RevisionKey&, size_t, uint32_t)> visit) {
  const std::optional<Chunk> chunk = Chunk::parse(bytes);
  if (!chunk || chunk->checksum.bytes == 0) return false;
  chunk->visit(nullptr, [&](const RecordSummary& record) {
    visit(record.id, record.checksum.bytes - backend::RevisionKeyBytes(record.id).view().size(), record.checksum.crc);
  });
  return true;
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
  visit_chunk(nullptr, chunk, [&](const RecordSummary& record) {
    if (!record.lacks_key) visit(record.id, record.key);
  });
}

bool contradicts_index_snapshot(backend::Engine::Reader& state, std::string_view key, std::string_view value) {
  bool contradicts = false;
  state.scan(Bucket::index, key, {}, [&](std::string_view, std::string_view chunk) {
    list_records(chunk, [&](const RevisionKey& id, size_t, uint32_t crc) {
      if (backend::RevisionKeyBytes(id).view() == key) contradicts = crc != RecordsChecksum::of(id, value).crc;
    });
    return false;
  });
  state.take_error().IgnoreError();  // a corrupt snapshot will be dropped
  return contradicts;
}

absl::StatusOr<uint64_t> visit_summaries(backend::Engine::Reader& state,
                                         absl::FunctionRef<void(const absl::Status&)> on_lost_key,
                                         absl::FunctionRef<void(const RecordSummary&)> visit) {
  state.prefetch(Bucket::index);  // the chunks are spread over the file
  std::string from = first_revision_key();
  uint64_t records = 0;
  state.scan(Bucket::key, {}, from, [&](std::string_view, std::string_view) { return ++records != 0; });
  (void)state.take_error();  // the scan looks at one record more, which the snapshot may cover
  const auto count = [&](const RecordSummary& record) {
    ++records;
    if (!record.lacks_key) return visit(record);
    KeyValueView pair;
    if (const absl::Status read = read_pair(state, record.id, pair); !read.ok()) on_lost_key(read);
    RecordSummary with_key = record;
    std::tie(with_key.key, with_key.lacks_key) = std::pair(pair.key, false);
    visit(with_key);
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

absl::Status visit_checksums(backend::Engine::Reader& state, RevisionPair from, ChecksumVisitor& visitor) {
  const backend::RevisionKeyBytes first(from);
  std::string next(first);
  bool continues = true;
  const auto read_records = [&](std::string_view end) {
    state.skips_corrupt_values = true;
    state.skipped_values = 0;
    state.scan(Bucket::key, next, end, [&](std::string_view key, std::string_view value) {
      RevisionKey id;
      if (backend::parse_revision_key(key, id)) continues = visitor.on_record(id, RecordsChecksum::of(id, value), true);
      return continues;
    });
    state.skips_corrupt_values = false;
    if (state.skipped_values != 0) visitor.on_corrupt_record();
  };
  const auto visit_one_chunk = [&](std::string_view key, std::string_view bytes) {
    const std::optional<Chunk> chunk = Chunk::parse(bytes);
    if (RevisionKey last; !chunk || chunk->checksum.bytes == 0 || !backend::parse_revision_key(key, last))
      read_records(key_after(key));
    else if (next == first.view() || !visitor.on_chunk(last.revision, chunk->count, chunk->checksum))
      chunk->visit(nullptr, [&](const RecordSummary& record) {
        if (continues && record.id.revision >= from) continues = visitor.on_record(record.id, record.checksum, false);
      });
    next = key_after(key);
    return continues && !state.has_error();
  };
  state.scan(Bucket::index, first, {}, visit_one_chunk);
  if (continues && !state.has_error()) read_records({});
  return state.take_error();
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
  const backend::RevisionKeyBytes first_erased(side.erased.front());
  ChunkWriter writer(side);
  auto erased = side.erased.begin();
  const auto keep_others = [&](const RecordSummary& record) {
    while (erased != side.erased.end() && *erased < record.id) ++erased;
    if (erased == side.erased.end() || record.id < *erased) writer.add(record);
  };
  state.scan(Bucket::index, first_erased, {}, [&](std::string_view last, std::string_view chunk) {
    const bool is_affected = backend::RevisionKeyBytes(*erased).view() <= last;
    if (!is_affected && !writer.can_merge(chunk)) {
      writer.flush();
    } else if (visit_chunk(&state, chunk, keep_others)) {
      coverage_probe<"mvcc.index_snapshot_compacted">();
      side.erased_chunks.emplace_back(last);
    } else {
      // An empty chunk takes its place, which can never be mistaken for a valid one.
      writer.flush();
      side.puts.push_back({Bucket::index, std::string(last), {}});
    }
    while (erased != side.erased.end() && backend::RevisionKeyBytes(*erased).view() <= last) ++erased;
    return erased != side.erased.end();
  });
  writer.flush();
  return state.take_error();
}

}  // namespace holdfast::mvcc
