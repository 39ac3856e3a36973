// Tests that sync points and the witness tell corruption from a torn write (docs/decisions/0115).
#include "wal/salvaged_log.h"

#include "absl/strings/str_replace.h"
#include "gtest/gtest.h"
#include "sim/sim_disk.h"
#include "wal_fixture.h"

namespace holdfast::wal {
namespace {

class SyncPointTest : public testing::Test {
 protected:
  static constexpr uint64_t kEntries = 12;
  static constexpr EntryId kLast{Term(4), Index(kEntries)};

  // Writes each entry with its own fsync, in four terms.
  std::unique_ptr<Wal> write() {
    auto wal = *Wal::create(test_.world, options_, "/wal", "metadata");
    for (uint64_t i = 1; i <= kEntries; ++i) {
      entries_.push_back(entry(i, (i + 2) / 3, std::string(i * 60, 'v')));
      EXPECT_EQ(wal->save(state((i + 2) / 3, 7, i - 1), {&entries_.back(), 1}), absl::OkStatus());
    }
    old_witness_ = disk_.peek("/witness", 0, SIZE_MAX);
    return wal;
  }
  // With the slots, a single fault would be undone (parity_test.cc).
  std::unique_ptr<sim::SimDisk> without_slots() {
    auto copy = disk_.clone(1);
    for (const std::string& path : copy->files_under("/wal"))
      if (path.ends_with(".wal") && !options_.witness_path.empty())
        copy->overwrite(path, kBlockBytes, std::string(kSlotsEnd - kBlockBytes - kFrameBytes, '\0'));
    return copy;
  }
  // Salvages the WAL as if a power failure had left the witness as write() did.
  SalvagedLog salvage_with_old_witness() {
    const auto copy = without_slots();
    copy->overwrite("/witness", 0, old_witness_);
    return *salvage(*copy, "/wal", "/witness");
  }
  Fault open(sim::SimDisk& disk) {
    return fault_of(Wal::open_newest(TestWorld(disk).world, options_, "/wal").status());
  }
  std::unique_ptr<sim::SimDisk> with_zeroed_sector(uint64_t offset) {
    auto copy = without_slots();
    copy->overwrite(path_, offset, std::string(kSectorBytes, '\0'));
    return copy;
  }

  sim::SimDisk disk_{1};
  TestWorld test_{disk_};
  WalOptions options_{.segment_bytes = kSlotsEnd + (16 << 10), .witness_path = "/witness"};
  std::string path_ = "/wal/" + SegmentName().text();
  std::vector<raft::Entry> entries_;
  std::string old_witness_;
};

TEST_F(SyncPointTest, EachZeroedSectorIsCorruptionThatAnotherCopyRepairs) {
  write();
  const uint64_t end = read_witness(disk_, "/witness")->value().point.position.offset;
  for (uint64_t offset = 0; offset < end; offset = std::max(offset + kSectorBytes, kSlotsEnd)) {
    SCOPED_TRACE(offset);
    const auto copy = with_zeroed_sector(offset);
    EXPECT_EQ(open(*copy), Fault::corrupt);
    SalvagedLog log = *salvage(*copy, "/wal", "/witness");
    EXPECT_EQ(log.last, kLast);
    EXPECT_EQ(log.state, state(4, 7, kEntries - 1));
    const Index missing = log.fragments.trace({}, kLast).missing;
    ASSERT_TRUE(missing || offset == 0 || offset + kSectorBytes >= end);
    log.fragments.merge(*read_fragments(disk_, "/wal", Index(1), missing, SIZE_MAX));
    const TestWorld on_copy(*copy);
    ASSERT_EQ(Wal::rewrite(on_copy.world, options_, "/wal", log, {}, log.state, log.fragments.trace({}, kLast).entries),
              absl::OkStatus());
    copy->crash();
    const auto opened = Wal::open_newest(on_copy.world, options_, "/wal");
    EXPECT_EQ(opened->contents.entries, entries_);
    EXPECT_EQ(opened->contents.metadata, "metadata");
  }
}

TEST_F(SyncPointTest, SalvagesRecordsThatSpanSeveralReads) {
  options_.segment_bytes = 8 << 20;
  auto wal = *Wal::create(test_.world, options_, "/wal", "metadata");
  for (const size_t bytes : {700'000, 700'000, 2'500'000, 10, 700'000}) {
    entries_.push_back(entry(entries_.size() + 1, 1, std::string(bytes, 'v')));
    ASSERT_EQ(wal->save(state(1, 7, entries_.size() - 1), {&entries_.back(), 1}), absl::OkStatus());
  }
  const EntryId last{Term(1), Index(5)};
  SalvagedLog log = *salvage(*with_zeroed_sector(1 << 20), "/wal", "");
  EXPECT_EQ(log.fragments.trace({}, last).missing, Index(2));
  const LogFragments highest = *read_fragments(disk_, "/wal", Index(1), Index(2), 1000);
  EXPECT_EQ(highest.entries.size(), 1);
  log.fragments.merge(highest);
  EXPECT_TRUE(log.fragments.trace({}, last).entries == entries_);
}

// Each bad record must not start another search to the end of the segment, or to a distant sync point.
TEST_F(SyncPointTest, ManyBadRecordsAreSalvagedInLinearTime) {
  ASSERT_TRUE(disk_.create_directories("/wal").ok());
  for (const bool has_sync_point : {false, true}) {
    SCOPED_TRACE(has_sync_point);
    RecordWriter writer;
    writer.put_crc();
    writer.put(RecordType::metadata, "metadata");
    for (uint64_t i = 1; i <= 100; ++i) writer.put_entry(entry(i, 1, std::string(30'000, 'v')));
    std::string point;
    encode(SyncPoint{.salt = 7, .position = {0, writer.buffered().size()}, .last = {Term(1), Index(100)}}, point);
    if (has_sync_point) writer.put_crc(point);
    const std::string segment = absl::StrReplaceAll(std::string(writer.buffered()), {{"vvvvvvvv", "xxxxxxxx"}});
    ASSERT_TRUE((*disk_.open(path_, env::OpenMode::create_or_open))->write_at(0, segment).ok());
    uint64_t read_bytes = 0;
    disk_.set_hook([&](const sim::DiskOperation& operation) {
      if (operation.action == sim::DiskAction::read) read_bytes += operation.size;
      return absl::OkStatus();
    });
    const SalvagedLog log = *salvage(disk_, "/wal", "");
    disk_.set_hook(nullptr);
    EXPECT_EQ(fault_of(log.corruption), Fault::corrupt);
    EXPECT_EQ(log.last.index, Index(has_sync_point ? 100 : 0));
    EXPECT_LT(read_bytes, 15 * segment.size());
  }
}

TEST_F(SyncPointTest, RewrittenSegmentIsNeverTorn) {
  write();
  const SalvagedLog log = *salvage(disk_, "/wal", "/witness");
  ASSERT_EQ(Wal::rewrite(test_.world, options_, "/wal", log, {}, log.state, entries_), absl::OkStatus());
  const Position end = read_witness(disk_, "/witness")->value().point.position;
  path_ = "/wal/" + SegmentName{end.sequence, Index(0)}.text();
  for (uint64_t offset = 0; offset < end.offset; offset = std::max(offset + kSectorBytes, kSlotsEnd))
    EXPECT_EQ(open(*with_zeroed_sector(offset)), Fault::corrupt) << offset;
}

TEST_F(SyncPointTest, SyncPointsSufficeBeforeTheLastBatch) {
  write();
  ASSERT_TRUE(disk_.remove("/witness").ok());
  const size_t second_last = env::read_file(disk_, path_, UINT32_MAX)->find(entries_[kEntries - 2].data.view());
  EXPECT_EQ(open(*with_zeroed_sector(second_last / kSectorBytes * kSectorBytes)), Fault::corrupt);
}

TEST_F(SyncPointTest, TwoLaterBatchesProveCorruptionInAnOldWal) {
  options_.witness_path.clear();
  write();
  EXPECT_EQ(open(*with_zeroed_sector(3 * kSectorBytes)), Fault::corrupt);
}

TEST_F(SyncPointTest, WitnessRevealsAMissingLastSegment) {
  auto wal = write();
  ASSERT_TRUE(wal->cut_after(0).ok() && wal->close().ok());
  ASSERT_TRUE(disk_.remove("/wal/" + std::exchange(wal, nullptr)->tail_name()).ok());
  EXPECT_EQ(open(disk_), Fault::corrupt);
  EXPECT_EQ(salvage(disk_, "/wal", "/witness")->end, LogEnd::truncated);
}

TEST_F(SyncPointTest, WitnessRevealsTheLossOfEachWriteAsSoonAsItIsSaved) {
  const auto wal = write();
  for (uint64_t index = kEntries + 1; wal->held_segments() < 3; ++index) {
    const auto before = disk_.clone(1);
    const raft::Entry next = entry(index, 4, std::string(1000, 'v'));
    ASSERT_EQ(wal->save({}, {&next, 1}), absl::OkStatus());
    before->overwrite("/witness", 0, disk_.peek("/witness", 0, SIZE_MAX));
    EXPECT_EQ(open(*before), Fault::corrupt) << index;
  }
}

// The copy's records have valid checksums among themselves, and may happen to begin where a record is expected.
TEST_F(SyncPointTest, MisdirectedWriteDoesNotReviveAnOldHardState) {
  const auto wal = write();
  for (uint64_t term = 5; term < 60; ++term) {
    ASSERT_TRUE(wal->save(state(term, 7, kEntries), {}).ok());
    const uint64_t last_sector = (wal->tail_offset() - 1) / kSectorBytes * kSectorBytes;
    for (uint64_t source = 0; source < last_sector; source += kSectorBytes) {
      const auto copy = disk_.clone(1);
      copy->overwrite(path_, last_sector, disk_.peek(path_, source, kSectorBytes));
      const SalvagedLog log = *salvage(*copy, "/wal", "/witness");
      ASSERT_TRUE(log.end == LogEnd::corrupt || log.state.term == Term(term)) << term << " " << source;
    }
  }
}

TEST_F(SyncPointTest, PowerCutKeepsAWitnessWhoseNumbersHaveGrown) {
  const auto wal = write();
  disk_.write_back("/witness");
  ASSERT_TRUE(wal->save(state(uint64_t{1} << 40, 7, kEntries), {}).ok());
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    const auto copy = disk_.clone(seed);
    copy->crash();
    EXPECT_TRUE(read_witness(*copy, "/witness")->has_value()) << seed;
  }
}

TEST_F(SyncPointTest, NoticesAnotherSegmentsFirstSector) {
  const auto wal = write();
  ASSERT_TRUE(wal->cut_after(0).ok() && wal->save(state(5, 7, kEntries), {}).ok());
  disk_.overwrite("/wal/" + wal->tail_name(), 0, disk_.peek(path_, 0, kSectorBytes));
  const SalvagedLog log = *salvage(disk_, "/wal", "/witness");
  EXPECT_EQ(fault_of(log.corruption), Fault::corrupt);
  EXPECT_EQ(log.state, state(5, 7, kEntries));
}

TEST_F(SyncPointTest, NoticesASnapshotThatWasLostWithThePreviousHardState) {
  const auto wal = write();
  const uint64_t offset = wal->tail_offset();
  ASSERT_TRUE(wal->save(state(4, 7, kEntries), {}, Sync::always).ok());
  ASSERT_TRUE(wal->save_snapshot({Index(20), Term(4), raft::ConfState{.voters = {MemberId(7)}}}).ok());
  const uint64_t end = wal->tail_offset();
  ASSERT_TRUE(wal->cut_after(0).ok() && wal->save(state(4, 7, 20), {}, Sync::always).ok());
  disk_.overwrite(path_, offset, std::string(end - offset, '\xff'));
  EXPECT_EQ(salvage_with_old_witness().end, LogEnd::corrupt);
}

// The snapshot either conflicts with the last entry, or lies beyond it.
class SalvagedSnapshot : public SyncPointTest, public testing::WithParamInterface<EntryId> {
 protected:
  const EntryId snapshot = GetParam();
  const SnapshotRecord record{snapshot.index, snapshot.term, raft::ConfState{.voters = {MemberId(7)}}};
  const raft::HardState committed = state(snapshot.term.value, 7, snapshot.index.value);
  const std::unique_ptr<Wal> wal = write();
  const uint64_t offset = wal->tail_offset();  // of the record
};

TEST_P(SalvagedSnapshot, ItsLossDoesNotReviveTheReplacedLog) {
  ASSERT_EQ(wal->save_received(record, committed, {}), absl::OkStatus());
  disk_.overwrite(path_, offset, std::string(16, '\0'));
  EXPECT_EQ(salvage_with_old_witness().end, LogEnd::corrupt);

  const SalvagedLog witnessed = *salvage(disk_, "/wal", "/witness");
  EXPECT_EQ(witnessed.end, LogEnd::intact);
  EXPECT_EQ(witnessed.last, snapshot);
}

TEST_P(SalvagedSnapshot, ItsLossIsNoticedInTheNextSegment) {
  ASSERT_TRUE(wal->save_snapshot(record).ok() && wal->cut_after(0).ok());
  ASSERT_TRUE(wal->save(committed, {}, Sync::always).ok());
  disk_.overwrite(path_, offset, std::string(16, '\0'));
  EXPECT_EQ(salvage_with_old_witness().end, LogEnd::corrupt);
}

TEST_P(SalvagedSnapshot, ReplacesTheLogAfterACorruptSyncPoint) {
  const uint64_t sync_point = read_witness(disk_, "/witness")->value().point.position.offset;
  ASSERT_EQ(wal->save_received(record, committed, {}), absl::OkStatus());
  disk_.flip_bit(path_, sync_point + kFrameBytes + 1, 0);
  EXPECT_EQ(salvage_with_old_witness().last, snapshot);
}

INSTANTIATE_TEST_SUITE_P(Wal, SalvagedSnapshot,
                         testing::Values(EntryId{Term(5), Index(12)}, EntryId{Term(4), Index(20)}));

// The value is a copy of the WAL, so it contains valid sync points at other offsets.
TEST_F(SyncPointTest, PowerCutIsNeverCorruption) {
  const auto wal = write();
  std::unique_ptr<sim::SimDisk> before_fsync;
  disk_.set_hook([&](const sim::DiskOperation& operation) {
    if (operation.action == sim::DiskAction::sync) before_fsync = disk_.clone(1);
    return absl::OkStatus();
  });
  std::vector<raft::Entry> batch;
  for (uint64_t i = 1; i <= 8; ++i)
    batch.push_back(entry(kEntries + i, 4, std::string(i, 'v') + disk_.peek(path_, 0, 1000)));
  ASSERT_TRUE(wal->save(state(4, 7, kEntries), batch).ok());
  disk_.set_hook(nullptr);
  for (uint64_t seed = 0; seed < 200; ++seed) {
    const auto copy = before_fsync->clone(seed);
    copy->crash();
    EXPECT_EQ(open(*copy), Fault::none) << seed;
  }
}

TEST(LogFragments, DoesNotMistakeAnOverwrittenEntryForAMissingOne) {
  LogFragments fragments;
  for (const raft::Entry& each : {entry(1, 1, ""), entry(2, 1, "overwritten"), entry(3, 3, "")}) fragments.add(each);
  const EntryId last{Term(3), Index(3)};
  EXPECT_EQ(fragments.trace({}, last).missing, Index(2));
  fragments.before_term = {{Term(2), {Term(1), Index(1)}}, {Term(3), {Term(2), Index(2)}}};
  EXPECT_EQ(fragments.trace({}, last).missing, Index(2));
  fragments.add(entry(2, 2, "committed"));
  EXPECT_EQ(fragments.trace({}, last).entries.at(1).data.view(), "committed");
  EXPECT_TRUE(fragments.trace({Term(4), Index(2)}, last).entries.empty())
      << "a conflicting snapshot supersedes the log";
}

}  // namespace
}  // namespace holdfast::wal
