// Reads arbitrary bytes as the only segment of a log, and as a snapshot file. There must be no crash and no read beyond
// the input. A log that can be read in one pass must also be readable in two, and after a repair, with at least the
// same entries. The first byte selects the kind of file.
#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "sim/sim_disk.h"
#include "test/storage/wal/wal_fixture.h"
#include "wal/replay.h"
#include "wal/salvaged_log.h"
#include "wal/snap_file.h"
#include "wal/sync_point.h"
#include "wal/wal.h"

namespace {

using namespace holdfast;

// True if a snapshot replaces a log that doesn't match it, and a later snapshot ends at one of the replaced entries.
// Raft's Log Matching property rules that out, so the readers needn't agree on the entries of such a WAL.
bool violates_log_matching(env::File& file) {
  std::map<Index, Term> log;
  std::set<std::pair<Index, Term>> replaced;
  wal::Decoder decoder({{"segment", &file}});
  for (wal::Record record; decoder.next(record).value_or(false);) {
    if (record.type == wal::RecordType::entry) {
      const auto entry = wal::decode_entry(record.data);
      if (!entry.ok()) continue;
      log.erase(log.lower_bound(entry->index), log.end());
      log[entry->index] = entry->term;
    } else if (record.type == wal::RecordType::snapshot) {
      const auto snapshot = wal::decode_snapshot(record.data);
      if (!snapshot.ok()) continue;
      if (replaced.contains({snapshot->index, snapshot->term})) return true;
      const auto at = log.find(snapshot->index);
      if (at == log.end() || at->second == snapshot->term) continue;
      replaced.insert(std::next(at), log.end());
      log = {{snapshot->index, snapshot->term}};
    }
  }
  return false;
}

void try_log(std::string_view bytes) {
  sim::SimDisk disk(1);
  wal::TestWorld test(disk);
  const wal::WalOptions options{.segment_bytes = 4096};
  CHECK(disk.create_directories("/wal").ok());
  auto file = disk.open("/wal/" + wal::SegmentName{}.text(), env::OpenMode::create);
  CHECK(file.ok() && (*file)->write_at(0, bytes).ok());
  const bool is_impossible = violates_log_matching(**file);
  file->reset();
  wal::verify(test.world, "/wal", {}).IgnoreError();
  wal::read_fragments(disk, "/wal", Index(1), Index(9), 100).IgnoreError();
  wal::valid_snapshot_entries(test.world, "/wal").IgnoreError();
  {
    const auto copy = disk.clone(1);
    const auto another = disk.clone(1);
    wal::TestWorld on_copy(*copy);
    wal::TestWorld on_another(*another);
    const auto once = wal::Wal::open_newest(on_copy.world, options, "/wal");
    const auto newest = wal::newest_snapshot_entry(on_another.world, "/wal");
    const auto salvaged = wal::salvage(disk, "/wal", {});
    if (salvaged.ok()) salvaged->fragments.trace({}, salvaged->last);
    if (!once.ok() && salvaged.ok() && !salvaged->corruption.ok()) return;  // only open_newest() looks beyond a hole
    if (newest.ok()) {
      const auto twice = wal::Wal::open_repairing(on_another.world, options, "/wal", *newest);
      CHECK(once.ok() == twice.ok());
      CHECK(!once.ok() || is_impossible || once->contents.entries == twice->contents.entries);
    } else {
      CHECK(!once.ok());
    }
  }
  std::vector<raft::Entry> entries;
  {
    auto opened = wal::Wal::open_repairing(test.world, options, "/wal", {});
    if (!opened.ok()) return;
    entries = opened->contents.entries;
    const raft::Entry next = wal::entry(opened->wal->last_index().value + 1, UINT64_MAX, "x");
    CHECK(opened->wal->save(wal::state(1, 1, 1), {&next, 1}).ok());
  }
  const auto again = wal::Wal::open(test.world, options, "/wal", {});
  if (!again.ok()) {
    // Only where the index was not continued: a snapshot record beyond the entries, or entries before the first.
    CHECK(wal::fault_of(again.status()) == wal::Fault::slice_out_of_range);
    return;
  }
  CHECK(again->contents.entries.size() >= entries.size() || again->contents.entries.back().data.view() == "x");
}

// Makes records with valid checksums, which mutation alone would rarely do. In the input, each has one byte for its
// type and one for its length. What remains is appended unchanged.
std::string as_records(std::string_view bytes) {
  wal::RecordWriter writer;
  writer.put_crc();
  writer.put(wal::RecordType::metadata, "m");
  writer.put(wal::RecordType::snapshot, wal::encode(wal::SnapshotRecord{}));
  while (bytes.size() >= 2 && static_cast<uint8_t>(bytes[1]) <= bytes.size() - 2) {
    const auto type = static_cast<wal::RecordType>(1 + static_cast<uint8_t>(bytes[0]) % 5);
    std::string payload(bytes.substr(2, static_cast<uint8_t>(bytes[1])));
    bytes.remove_prefix(2 + payload.size());
    if (type == wal::RecordType::crc) wire::Writer(payload).varint(crc32c(payload));  // of a sync point
    type == wal::RecordType::crc ? writer.put_crc(payload) : writer.put(type, payload);
  }
  return std::string(writer.buffered()).append(bytes);
}

// Writes two segments with sync points and a witness. Each three bytes of the input then corrupt one of the files. No
// reader may return an entry that wasn't written.
void try_corrupt_log(std::string_view faults) {
  const auto entry_at = [](uint64_t index) { return wal::entry(index, 1, std::string(index * 200, 'v')); };
  std::vector<std::pair<std::string, std::string>> files;
  wal::Witness witness{.metadata = wal::encode(wal::Metadata{})};
  wal::RecordWriter writer;
  for (const uint64_t sequence : {0, 1}) {
    writer.put_crc();
    writer.put(wal::RecordType::metadata, witness.metadata);
    if (sequence == 0) writer.put(wal::RecordType::snapshot, wal::encode(wal::SnapshotRecord{}));
    for (const uint64_t index : {2 * sequence + 1, 2 * sequence + 2}) {
      const raft::HardState state = wal::state(1, 1, index);
      writer.put_entry(entry_at(index));
      writer.put(wal::RecordType::state, raft::encoded(state));
      witness.point = {7, {sequence, writer.buffered().size()}, state, {Term(1), Index(index)}, {}};
      std::string point;
      wal::encode(witness.point, point);
      writer.put_crc(point);
    }
    files.emplace_back("/wal/" + wal::SegmentName{sequence, Index(3 * sequence)}.text(), writer.buffered());
    writer.clear();
  }
  files.emplace_back("/witness", wal::encode(witness));

  std::vector<std::pair<std::string, size_t>> unreadable;
  for (; faults.size() >= 3; faults.remove_prefix(3)) {
    const auto byte = [&](size_t i) -> size_t { return static_cast<uint8_t>(faults[i]); };
    auto& [path, bytes] = files[byte(0) % files.size()];
    const size_t kind = byte(0) / files.size() % 12, at = (byte(1) << 8 | byte(2)) % bytes.size();
    if (kind < 8) bytes[at] = static_cast<char>(bytes[at] ^ 1 << kind);
    if (kind == 8) bytes.resize(at + 1);
    if (kind == 9) bytes.replace(at / 512 * 512, 512, 512, '\0');
    if (kind == 10) bytes.resize(4096);
    if (kind == 11) unreadable.emplace_back(path, at);
  }
  sim::SimDisk disk(1);
  wal::TestWorld test(disk);
  CHECK(disk.create_directories("/wal").ok());
  for (const auto& [path, bytes] : files) CHECK((*disk.open(path, env::OpenMode::create))->write_at(0, bytes).ok());
  for (const auto& [path, at] : unreadable) disk.make_unreadable(path, at);

  const auto check = [&](const raft::Entry& entry) {
    CHECK(entry.index <= Index(4) && entry == entry_at(entry.index.value));
  };
  wal::read_metadata(test.world, "/wal").IgnoreError();
  wal::visit_readable_entries(disk, "/wal", check).IgnoreError();
  if (auto salvaged = wal::salvage(disk, "/wal", "/witness"); salvaged.ok()) {
    salvaged->fragments.merge(
        wal::read_fragments(disk, "/wal", Index(1), Index(4), 1000).value_or(wal::LogFragments()));
    std::ranges::for_each(salvaged->fragments.trace({}, salvaged->last).entries, check);
  }
  if (const auto entries = wal::read_entries(test.world, "/wal", {}); entries.ok())
    std::ranges::for_each(*entries, check);
  if (const auto opened = wal::Wal::open_newest(test.world, {.segment_bytes = 4096}, "/wal"); opened.ok())
    std::ranges::for_each(opened->contents.entries, check);
}

// Overwrites a part of the newer slot, and loses a sector of its batch.
void try_slots(std::string_view bytes) {
  sim::SimDisk disk(1);
  wal::TestWorld test(disk);
  const wal::WalOptions options{.segment_bytes = 64 << 10, .zero_ahead_bytes = 0, .witness_path = "/witness"};
  const raft::Entry written = wal::entry(1, 1, std::string(6000, 'v'));
  CHECK((*wal::Wal::create(test.world, options, "/wal", "metadata"))->save({}, {&written, 1}).ok());
  const std::string path = "/wal/" + wal::SegmentName().text();
  const auto byte = [&](size_t i) -> size_t { return static_cast<uint8_t>(bytes[i]); };
  disk.overwrite(path, wal::kSlotsEnd + byte(0) % 16 * wal::kSectorBytes, std::string(wal::kSectorBytes, '\0'));
  disk.overwrite(path, 3 * wal::kBlockBytes + byte(1), bytes.substr(2, wal::kBlockBytes));
  if (const auto entries = wal::read_entries(test.world, "/wal", {}); entries.ok() && !entries->empty())
    CHECK(*entries == std::vector{written});
  wal::Wal::open_newest(test.world, options, "/wal").IgnoreError();
}

void try_snapshot_file(std::string_view bytes) {
  const auto snapshot = wal::decode_snapshot_file(bytes);
  if (!snapshot.ok()) return;
  const auto again = wal::decode_snapshot_file(wal::encode_snapshot_file(*snapshot));
  CHECK(again.ok() && *again == *snapshot);
}

void try_small_files(std::string_view bytes) {
  std::string with_checksum;
  wire::Writer(with_checksum).put_uint64(1, crc32c(bytes));
  wire::Writer(with_checksum).put_bytes(2, bytes);
  try_snapshot_file(with_checksum);
  try_snapshot_file(bytes);
  wal::decode_metadata(bytes).IgnoreError();
  wal::parse_segment_name(bytes);
  sim::SimDisk disk(1);
  CHECK((*disk.open("/witness", env::OpenMode::create))->write_at(0, bytes).ok());
  CHECK(wal::read_witness(disk, "/witness").ok());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0 || size > 64 * 1024) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  if (data[0] % 4 == 0) try_log(bytes);
  if (data[0] % 4 == 1) try_log(as_records(bytes));
  if (data[0] % 4 == 2) try_small_files(bytes);
  if (data[0] % 4 == 3) try_corrupt_log(bytes);
  if (data[0] % 4 == 2 && bytes.size() >= 2) try_slots(bytes);
  return 0;
}
