// Tests member::Boot on simulated machines (docs/decisions/0112).
#include "base/wire.h"
#include "consensus/request_proposer.h"
#include "datadir/member_identity.h"
#include "sim_cluster.h"
#include "wal/record.h"

namespace holdfast::sim {
namespace {

using BootState = member::Boot::State;

struct MarkerCase {
  const char* path;  // below /data/member
  BootState state;   // at which the member must stop while its peers are down
};

class BootMarkers : public testing::TestWithParam<MarkerCase> {};

// Fails each lookup, open and directory fsync of a start in turn. The member must either exit, or decide as it does without the error.
TEST_P(BootMarkers, AreNotHiddenByAnIoError) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.initial_cluster_state = cluster::ClusterState::automatic;
  SimCluster cluster(knobs);
  cluster.start();
  cluster.end();
  Machine& machine = cluster[0];
  machine.expects_corruption = true;
  Machine::Backup data = machine.back_up();
  if (std::string_view(GetParam().path).starts_with("snap/cluster-"))
    std::erase_if(data.files, [](const auto& file) { return file.first.find("/cluster-") != std::string::npos; });
  data.files[std::string("/data/member/") + GetParam().path] = "";
  for (int failing = 1, lookups = 1; failing <= lookups + 1; ++failing) {
    machine.restore(data);
    lookups = 0;
    machine.disk().set_hook([&](const DiskOperation& operation) {
      if (operation.action != DiskAction::list && operation.action != DiskAction::open &&
          operation.action != DiskAction::sync_directory)
        return absl::OkStatus();
      return ++lookups == failing ? absl::UnknownError("Input/output error") : absl::OkStatus();
    });
    machine.start();
    cluster.run(std::chrono::milliseconds(500));
    if (!machine.down() || lookups < failing) {
      EXPECT_EQ(machine.boot_state(), GetParam().state) << "lookup " << failing;
    }
    machine.crash(Machine::Loss::process);
    EXPECT_TRUE(machine.back_up().files.contains("/data/member/snap/db")) << "lookup " << failing;
  }
}

INSTANTIATE_TEST_SUITE_P(Boot, BootMarkers,
                         testing::Values(MarkerCase{"format-1", BootState::waiting_for_leader},
                                         MarkerCase{"format-3", BootState::failed},
                                         MarkerCase{"restoring", BootState::failed},
                                         MarkerCase{"retired", BootState::waiting_for_cluster},
                                         MarkerCase{"lacks-entries", BootState::waiting_for_leader},
                                         MarkerCase{"snap/cluster-1", BootState::waiting_for_cluster},
                                         MarkerCase{"snap/db.refused", BootState::repairing}));

// Stops the machine, and returns its files with a database that only a peer can replace. It fails before the WAL.
Machine::Backup with_corrupt_database(Machine& machine) {
  machine.crash(Machine::Loss::process);
  machine.expects_corruption = true;
  Machine::Backup data = machine.back_up();
  data.files["/data/member/snap/db.diverged"] = "";
  return data;
}

class BootWithCorruptPadding : public testing::TestWithParam<bool> {};  // true: the WAL also has a torn tail

// Salvaging ignores the padding of records. Both repairs then open the WAL, to append entries or a fetched snapshot.
TEST_P(BootWithCorruptPadding, RepairsTheWalAndTheDatabase) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Machine::Backup data = with_corrupt_database(cluster[0]);
  std::string& segment = data.files.at("/data/member/wal/0000000000000000-0000000000000000.wal");
  size_t end = 0, padding = 0;
  while (const uint64_t field = wire::read_le64(&segment[end])) {
    const wal::Frame frame = wal::decode_frame(field).value();
    end += wal::kFrameBytes + frame.record_bytes + frame.pad_bytes;
    if (frame.pad_bytes != 0) padding = end - 1;
  }
  ASSERT_NE(padding, 0u);
  segment[padding] = 1;
  if (GetParam()) segment[end + 1] = 8;  // the length of a record whose 2,048 bytes didn't reach the disk
  cluster[0].restore(data);
  cluster[0].start();
  cluster.run(std::chrono::seconds(30));
  EXPECT_EQ(cluster.ended, std::vector<std::string>());
  EXPECT_EQ(cluster[0].boot_state(), BootState::serving);
}

INSTANTIATE_TEST_SUITE_P(Boot, BootWithCorruptPadding, testing::Bool());

// Flips a bit in the copy of `text` in the machine's WAL.
void corrupt_in_wal(Machine& machine, std::string_view text) {
  const std::string path = machine.wal_dir() + "/0000000000000000-0000000000000000.wal";
  const size_t offset = machine.disk().peek(path, 0, SIZE_MAX).find(text);
  ASSERT_NE(offset, std::string::npos);
  machine.disk().flip_bit(path, offset, 0);
  machine.expects_corruption = true;
}

TEST(BootRepair, FetchesAnEntryThatIsIntactOnlyInAPeersMemory) {
  SimCluster cluster(quiet_knobs(2, 2));
  cluster.start();
  Machine& leader = *cluster.leader();
  Machine& follower = cluster[&leader == &cluster[0] ? 1 : 0];
  cluster.network.block(follower.address(), leader.address());  // so that no database gets the entry
  std::string put;
  wire::Writer(put).put_bytes(1, "the last copy");
  leader.member().proposer().propose({.reply_on = &leader.rpc()}, api::Command::put, put, [](auto) {});
  cluster.run(std::chrono::seconds(5));
  follower.crash(Machine::Loss::process);
  for (auto& machine : cluster.machines) corrupt_in_wal(*machine, "the last copy");

  cluster.network.heal();
  follower.start();
  cluster.run(std::chrono::seconds(30));
  ASSERT_EQ(follower.boot_state(), BootState::serving) << follower.boot_progress();
  EXPECT_EQ(follower.member().info().store()->read().range("the last copy", {}, {})->count, 1);
  EXPECT_EQ(cluster.violations, std::vector<std::string>());
}

std::string entry_of(const Machine& machine) { return fmt::format("{}={}\n", machine.name(), machine.peer_url()); }

// Lists only `successor`. It gets the list last, because it would bootstrap a new cluster unless the leader has called.
void list_only(SimCluster& cluster, Machine& successor) {
  for (auto& machine : cluster.machines)
    if (machine.get() != &successor) machine->members_file = entry_of(successor);
  cluster.run(std::chrono::seconds(5));
  successor.members_file = entry_of(successor);
}

TEST(BootRepair, RereadsTheMembersFileIfAllKnownPeersWereReplaced) {
  Knobs knobs = quiet_knobs(3, 4);
  knobs.config.initial_cluster_state = cluster::ClusterState::automatic;
  SimCluster cluster(knobs);
  cluster.start();
  const Machine::Backup data = with_corrupt_database(cluster[0]);
  list_only(cluster, cluster[3]);
  cluster.run(std::chrono::minutes(2));
  ASSERT_EQ(cluster[3].member().info().cluster()->members().size(), 1u);

  for (size_t removed : {1u, 2u}) cluster[removed].crash(Machine::Loss::process);
  cluster[0].members_file = entry_of(cluster[0]) + entry_of(cluster[1]) + entry_of(cluster[2]);
  cluster[0].restore(data);
  cluster[0].start();
  cluster.run(std::chrono::seconds(10));
  ASSERT_EQ(cluster[0].boot_state(), BootState::repairing);

  for (auto& machine : cluster.machines) machine->members_file = entry_of(cluster[0]) + entry_of(cluster[3]);
  cluster.run(std::chrono::minutes(2));
  EXPECT_EQ(cluster[0].boot_state(), BootState::serving) << cluster[0].boot_progress();
}

}  // namespace
}  // namespace holdfast::sim
