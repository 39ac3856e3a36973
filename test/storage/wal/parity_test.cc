// Tests that a bad sector at the end of the WAL loses no entry and no vote, even if the witness is out of date.
#include "wal/parity.h"

#include "gtest/gtest.h"
#include "sim/sim_disk.h"
#include "wal/decoder.h"
#include "wal/salvaged_log.h"
#include "wal_fixture.h"

namespace holdfast::wal {
namespace {

class ParityTest : public testing::Test {
 protected:
  void save(size_t bytes) {
    std::string value;
    while (value.size() < bytes) value += std::to_string(value.size() * 7919 + entries_.size());
    entries_.push_back(entry(entries_.size() + 1, 1, value));
    state_ = state(1, 7, entries_.size() - 1);
    ASSERT_EQ(wal_->save(state_, {&entries_.back(), 1}), absl::OkStatus());
  }
  void reopen(const WalOptions& options) {
    wal_.reset();
    wal_ = Wal::open_newest(test_.world, options, "/wal").value().wal;
  }
  std::string tail() const { return "/wal/" + wal_->tail_name(); }
  uint64_t durable_end() const { return without_trailing_zeros(disk_.peek(tail(), 0, SIZE_MAX)).size(); }
  std::unique_ptr<sim::SimDisk> after_reboot() {
    auto copy = disk_.clone(1);
    copy->remove("/witness").IgnoreError();
    return copy;
  }
  // Both the readers and the writer must see everything.
  void expect_whole(sim::SimDisk& disk) {
    const TestWorld on_disk(disk);
    const SalvagedLog log = salvage(disk, "/wal", "/witness").value();
    EXPECT_EQ(log.corruption, absl::OkStatus());
    EXPECT_EQ(log.state, state_);
    EXPECT_TRUE(read_entries(on_disk.world, "/wal", {}).value() == entries_);
    const auto opened = Wal::open_newest(on_disk.world, options_, "/wal");
    ASSERT_EQ(opened.status(), absl::OkStatus());
    EXPECT_EQ(opened->contents.hard_state, state_);
    EXPECT_TRUE(opened->contents.entries == entries_);
  }
  void expect_restored(uint64_t offset, const std::string& bytes) {
    SCOPED_TRACE(testing::Message() << bytes.size() << " bytes at " << offset);
    const auto copy = after_reboot();
    copy->overwrite(tail(), offset, bytes);
    expect_whole(*copy);
  }
  void expect_last_block_restored() {
    expect_restored((durable_end() - 1) / kBlockBytes * kBlockBytes, std::string(kBlockBytes, '\0'));
  }
  // Returns the disk as it is during the fsync of another entry, which doesn't count as saved.
  std::unique_ptr<sim::SimDisk> during_save(size_t bytes) {
    std::unique_ptr<sim::SimDisk> copy;
    disk_.set_hook([&](const sim::DiskOperation& operation) {
      if (operation.action == sim::DiskAction::sync) copy = disk_.clone(1);
      return absl::OkStatus();
    });
    const raft::Entry next = entry(entries_.size() + 1, 1, std::string(bytes, 'n'));
    EXPECT_EQ(wal_->save({}, {&next, 1}), absl::OkStatus());
    disk_.set_hook(nullptr);
    return copy;
  }

  sim::SimDisk disk_{1};
  TestWorld test_{disk_};
  const WalOptions options_{.segment_bytes = 64 << 10, .zero_ahead_bytes = 0, .witness_path = "/witness"};
  const WalOptions without_parity_{.segment_bytes = options_.segment_bytes};
  std::unique_ptr<Wal> wal_ = *Wal::create(test_.world, options_, "/wal", "metadata");
  std::vector<raft::Entry> entries_;
  raft::HardState state_;
};

TEST_F(ParityTest, RestoresAnyAdjacentSectorsOfTheLastBatch) {
  for (const size_t bytes : {10, 3800, 100, 9000, 300}) {
    const uint64_t begin = durable_end() / kBlockBytes * kBlockBytes;
    save(bytes);
    for (uint64_t offset = begin; offset < durable_end(); offset += kSectorBytes) {
      expect_restored(offset, std::string(kSectorBytes, '\xa7'));
      expect_restored(offset, std::string(kBlockBytes, '\0'));
      const auto copy = after_reboot();
      copy->make_unreadable(tail(), offset);
      expect_whole(*copy);
    }
  }
}

TEST_F(ParityTest, RestoresAVote) {
  save(100);
  state_ = state(9, 8, 1);
  ASSERT_EQ(wal_->save(state_, {}), absl::OkStatus());
  expect_last_block_restored();
}

TEST_F(ParityTest, ABadSlotLosesNothing) {
  for (const size_t bytes : {5000, 5000}) save(bytes);
  for (uint64_t offset = kBlockBytes; offset < kSlotsEnd; offset += kSectorBytes)
    expect_restored(offset, std::string(kSectorBytes, '\xa7'));
}

TEST_F(ParityTest, RestoresTheBlockThatAnInterruptedWriteDestroys) {
  save(1000);
  const auto interrupted = during_save(10'000);
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    const auto copy = interrupted->clone(seed);
    copy->crash();
    copy->overwrite(tail(), kSlotsEnd, std::string(kBlockBytes, '\0'));
    const auto opened = Wal::open_newest(TestWorld(*copy).world, options_, "/wal");
    ASSERT_EQ(opened.status(), absl::OkStatus()) << seed;
    EXPECT_EQ(opened->contents.entries.at(0), entries_.front());
  }
}

// The member may acknowledge that batch without writing anything.
TEST_F(ParityTest, CoversABatchWhoseSlotACrashHasLost) {
  const std::string header = disk_.peek(tail(), 0, kSlotsEnd);
  save(1000);
  disk_.overwrite(tail(), 0, header);
  reopen(options_);
  expect_last_block_restored();
}

TEST_F(ParityTest, CoversALastBlockThatIsFull) {
  bool has_ended_at_boundary = false;
  for (size_t bytes = 3600; bytes < 4096 && !HasFailure(); bytes += 8) {
    wal_.reset();
    disk_.wipe();
    entries_.clear();
    wal_ = *Wal::create(test_.world, options_, "/wal", "metadata");
    save(bytes);
    reopen(options_);
    reopen(options_);
    has_ended_at_boundary = has_ended_at_boundary || wal_->tail_offset() % kBlockBytes == 0;
    expect_last_block_restored();
  }
  EXPECT_TRUE(has_ended_at_boundary);
}

TEST_F(ParityTest, AnOlderSlotKeepsTheLaterBatch) {
  save(2000);
  save(100);
  int intact = 0;
  for (const uint64_t slot : {kBlockBytes, 3 * kBlockBytes}) {
    const auto copy = after_reboot();
    copy->overwrite(tail(), slot, std::string(kSectorBytes, 'x'));
    copy->overwrite(tail(), kSlotsEnd + kSectorBytes, std::string(kSectorBytes, 'x'));
    intact += read_entries(TestWorld(*copy).world, "/wal", {}).value() == entries_ ? 1 : 0;
  }
  EXPECT_EQ(intact, 2);
}

TEST_F(ParityTest, BeginsASegmentAfterOneFromEtcd) {
  wal_.reset();
  ASSERT_TRUE(disk_.remove_all("/wal").ok());
  wal_ = *Wal::create(test_.world, without_parity_, "/wal", "metadata");
  save(100);
  reopen(options_);
  save(100);
  expect_last_block_restored();
}

TEST_F(ParityTest, DetectsALossThatItCannotRestore) {
  for (const size_t bytes : {5000, 5000, 5000}) save(bytes);
  const auto copy = after_reboot();
  copy->overwrite(tail(), kSlotsEnd, std::string(durable_end() - kSlotsEnd, '\0'));
  EXPECT_EQ(fault_of(Wal::open_newest(TestWorld(*copy).world, options_, "/wal").status()), Fault::corrupt);
  const SalvagedLog log = salvage(*copy, "/wal", "/witness").value();
  EXPECT_EQ(log.end, LogEnd::truncated);
  EXPECT_EQ(log.last.index, Index(2));
}

// Only the slot of a batch has reached the disk, and then etcd writes other records in its place.
TEST_F(ParityTest, AnOutdatedSlotChangesNoRecord) {
  save(100);
  const std::string before = disk_.peek(tail(), 0, SIZE_MAX);
  const std::string header = during_save(2000)->peek(tail(), 0, kSlotsEnd);
  disk_.overwrite(tail(), 0, before);
  ASSERT_TRUE(disk_.remove("/witness").ok());
  reopen(without_parity_);
  save(50);
  expect_restored(0, header);
}

TEST_F(ParityTest, AValueCannotImitateASlot) {
  save(100);
  const std::string own = disk_.peek(tail(), 0, SIZE_MAX);
  wal_.reset();
  ASSERT_TRUE(disk_.remove_all("/wal").ok());
  wal_ = *Wal::create(test_.world, without_parity_, "/wal", "metadata");
  disk_.overwrite(tail(), kBlockBytes, own.substr(kBlockBytes, kSlotsEnd - kBlockBytes));
  EXPECT_FALSE(restore_sectors(**disk_.open(tail(), env::OpenMode::read_write)).value());
  EXPECT_FALSE(find_witness(disk_, "/wal", "").value().has_value());
}

}  // namespace
}  // namespace holdfast::wal
