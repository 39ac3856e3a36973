// The exhaustive experiment of "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018, 5.1.1): three members,
// four committed writes, and every subset of the twelve copies corrupted, in the WAL or in the database. The cluster must
// recover if each write has an intact copy, and must never return a wrong result.
//
// By default it runs a sample. With HOLDFAST_EXHAUSTIVE=1, it runs all 4,096 subsets.
#include <cstdlib>

#include "base/wire.h"
#include "consensus/request_proposer.h"
#include "sim/data_copies.h"
#include "sim_cluster.h"

namespace holdfast::sim {
namespace {

constexpr size_t kCopies = 3, kWrites = 4;

struct Experiment {
  const char* name;
  bool in_wal;
  bool zeroes_sector;  // instead of flipping a bit
};

class ExhaustiveCorruption : public testing::TestWithParam<Experiment> {
 protected:
  static std::string key_of(size_t write) { return fmt::format("key-{}", write); }
  static std::string marker_of(size_t write) { return fmt::format("value-{}-", write); }
  // In the database, the marker shares its sector with the header of the value's first page.
  static std::string value_of(size_t write) {
    return std::string(GetParam().in_wal ? 600 : 0, 'v') + marker_of(write) + std::string(3000, 'v');
  }
  static Knobs knobs() {
    Knobs knobs = quiet_knobs(kCopies, kCopies);
    knobs.config.maintains_database = true;
    knobs.config.wal_segment_bytes = 64 << 10;
    knobs.config.wal_zero_ahead_bytes = 0;
    knobs.config.backend_batch_interval = std::chrono::hours(1);
    return knobs;
  }

  // For the WAL, the members crash before their databases have the writes. Two more writes keep the four out of the
  // last batch, which its parity would restore.
  void SetUp() override {
    SimCluster cluster(knobs());
    cluster.start();
    Machine& leader = *cluster.leader();
    for (size_t write = 0; write < kWrites + 2; ++write) {
      std::string put;
      wire::Writer(put).put_bytes(1, key_of(write));
      wire::Writer(put).put_bytes(2, value_of(write));
      leader.member().proposer().propose({.reply_on = &leader.rpc()}, api::Command::put, put, [](auto) {});
      cluster.run(std::chrono::milliseconds(500));
    }
    for (auto& machine : cluster.machines) GetParam().in_wal ? machine->crash(Machine::Loss::process) : machine->stop();
    cluster.run(std::chrono::seconds(10));
    for (auto& machine : cluster.machines) disks_.push_back(machine->back_up());
  }

  static void corrupt(Machine::Backup& disk, size_t write) {
    int copies = 0;
    for (auto& [path, bytes] : disk.files) {
      const size_t at = bytes.find(marker_of(write));
      if (at == std::string::npos || (!GetParam().in_wal && path.ends_with(".wal"))) continue;
      ++copies;
      bytes[at] ^= 1;
      if (GetParam().zeroes_sector) bytes.replace(at / kSectorBytes * kSectorBytes, kSectorBytes, kSectorBytes, '\0');
    }
    ASSERT_EQ(copies, 1);
  }

  // Returns the number of writes that the member returns. Once there is a leader, a missing key is a wrong result too.
  static size_t read(Machine& machine) {
    if (machine.boot_state() != member::Boot::State::serving) return 0;
    size_t found = 0;
    for (size_t write = 0; write < kWrites; ++write) {
      const auto result = machine.member().info().store()->read().range(key_of(write), {}, {});
      if (!result.ok()) continue;
      EXPECT_TRUE(result->pairs.size() == 1 && result->pairs[0].value == value_of(write)) << key_of(write);
      ++found;
    }
    return found;
  }

  // Bit `kCopies * write + member` of `subset` selects a copy. Returns true if all members have all writes again.
  bool recovers(unsigned subset) const {
    SimCluster cluster(knobs(), subset);
    for (size_t member = 0; member < kCopies; ++member) {
      Machine::Backup disk = disks_[member];
      for (size_t write = 0; write < kWrites; ++write)
        if (subset >> (kCopies * write + member) & 1) corrupt(disk, write);
      cluster[member].restore(disk);
      cluster[member].expects_corruption = true;
      cluster[member].start();
    }
    size_t found = 0;
    for (int second = 0; second < 20 && found < kCopies * kWrites; ++second) {
      cluster.run(std::chrono::seconds(1));
      found = read(cluster[0]) + read(cluster[1]) + read(cluster[2]);
    }
    EXPECT_EQ(cluster.violations, std::vector<std::string>());
    EXPECT_EQ(cluster.ended, std::vector<std::string>());
    return found == kCopies * kWrites &&
           std::ranges::all_of(cluster.machines, [](auto& each) { return has_intact_files(*each); });
  }

 private:
  std::vector<Machine::Backup> disks_;
};

TEST_P(ExhaustiveCorruption, RecoversExactlyIfEachWriteHasACopy) {
  const unsigned step = std::getenv("HOLDFAST_EXHAUSTIVE") != nullptr ? 1 : 157;
  int recovered = 0;
  for (unsigned subset = 0; subset < 1 << kCopies * kWrites && !HasFailure(); subset += step) {
    SCOPED_TRACE(fmt::format("subset {:04o}", subset));
    const bool has_copies = fmt::format("{:o}", subset).find('7') == std::string::npos;
    const bool has_recovered = recovers(subset);
    EXPECT_EQ(has_recovered, has_copies);
    recovered += has_recovered;
  }
  EXPECT_TRUE(step > 1 || recovered == 2401);
}

INSTANTIATE_TEST_SUITE_P(Copies, ExhaustiveCorruption,
                         testing::Values(Experiment{"WalBit", true, false}, Experiment{"WalSector", true, true},
                                         Experiment{"DatabaseBit", false, false},
                                         Experiment{"DatabaseSector", false, true}),
                         [](const auto& each) { return each.param.name; });

}  // namespace
}  // namespace holdfast::sim
