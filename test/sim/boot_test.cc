// Tests member::Boot on simulated machines (docs/decisions/0112).
#include "base/wire.h"
#include "consensus/request_proposer.h"
#include "datadir/member_identity.h"
#include "sim_cluster.h"
#include "wal/parity.h"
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

// Without format-2, Holdfast 0.1.0 would take the new WAL records for corruption, and replace the data.
TEST(BootFormat, IsRaisedOnADiskWithoutFreeInodes) {
  SimCluster cluster(quiet_knobs(1, 1));
  cluster.start();
  cluster.end();
  SimDisk& disk = cluster[0].disk();
  ASSERT_TRUE(disk.rename("/data/member/format-2", "/data/member/format-1").ok());
  disk.set_hook([](const DiskOperation& operation) {
    const bool creates = operation.action == DiskAction::open && operation.path.ends_with("/format-2");
    return creates ? absl::ResourceExhaustedError("No space left on device") : absl::OkStatus();
  });
  cluster.start();
  EXPECT_TRUE(*disk.exists("/data/member/format-2"));
}

// Stops the machine, and returns its files with a database that only a peer can replace. It fails before the WAL.
Machine::Backup with_corrupt_database(Machine& machine) {
  machine.crash(Machine::Loss::process);
  machine.expects_corruption = true;
  Machine::Backup data = machine.back_up();
  data.files["/data/member/snap/db.diverged"] = "";
  return data;
}

// Starts the machine on `data` without format-2, and checks that it creates that file before it writes to the WAL.
void expect_format_before_wal(SimCluster& cluster, Machine::Backup data) {
  data.files.erase("/data/member/format-2");
  cluster[0].restore(data);
  bool has_format = false;
  int early_writes = 0, writes = 0;
  cluster[0].disk().set_hook([&](const DiskOperation& operation) {
    has_format |= operation.action == DiskAction::open && operation.path.ends_with("/format-2");
    if (operation.action == DiskAction::write && operation.path.starts_with("/data/member/wal/"))
      ++(has_format ? writes : early_writes);
    return absl::OkStatus();
  });
  cluster[0].start();
  cluster.run(std::chrono::seconds(30));
  cluster[0].disk().set_hook(nullptr);
  EXPECT_EQ(early_writes, 0);
  EXPECT_GT(writes, 0);
}

TEST(BootFormat, IsRaisedBeforeAFetchedDatabaseIsRecordedInTheWal) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  expect_format_before_wal(cluster, with_corrupt_database(cluster[0]));
}

TEST(BootFormat, IsRaisedBeforeTheWalIsRepaired) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Machine::Backup data = with_corrupt_database(cluster[0]);
  data.files.erase("/data/member/snap/db.diverged");
  std::string& segment = data.files.at("/data/member/wal/0000000000000000-0000000000000000.wal");
  std::ranges::fill(std::span(segment).first(wal::kSlotsEnd).subspan(wal::kBlockBytes),
                    '\0');  // format 1 had no parity
  segment.at(wal::kSlotsEnd + 200) ^= 1;
  expect_format_before_wal(cluster, data);
}

TEST(BootFormat, IsRaisedBeforeTheWalIsCreated) {
  SimCluster cluster(quiet_knobs(1, 1));
  expect_format_before_wal(cluster, {});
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

void put_key(SimCluster& cluster, std::string_view key) {
  std::string request;
  wire::Writer(request).put_bytes(1, key);
  Machine& leader = *cluster.leader();
  leader.member().proposer().propose({.reply_on = &leader.rpc()}, api::Command::put, request, [](auto) {});
  cluster.run(std::chrono::milliseconds(500));
}

bool has_key(Machine& machine, std::string_view key) {
  return machine.serving() && machine.member().info().store()->read().range(key, {}, {})->count == 1;
}

// A bare quorum acknowledges a write. Then all machines lose power, and one follower's disk loses the sector with
// that write. The parameter lists the process starts: L for the members that still have the write, F for
// that follower, and B for those that are behind. Each dot is a pause of five seconds.
class BootAfterPowerFailure : public testing::TestWithParam<std::string_view> {
 protected:
  static void run(int members, bool pre_vote, uint64_t seed) {
    SCOPED_TRACE(fmt::format("{} members, pre-vote {}, seed {}", members, pre_vote, seed));
    Knobs knobs = quiet_knobs(members, members);
    knobs.config.pre_vote = pre_vote;
    SimCluster cluster(knobs, seed);
    cluster.start();
    Machine& leader = *cluster.leader();
    const std::string_view roles = members == 3 ? "LFB" : "LFLBB";
    const auto machine_at = [&](size_t i) -> Machine& { return cluster[(leader.address().value + i) % roles.size()]; };
    Machine& forgetful = machine_at(1);
    SimDisk& disk = forgetful.disk();
    const std::string witness_path = forgetful.config().witness_path(),
                      old_witness = disk.peek(witness_path, 0, SIZE_MAX);
    disk.write_back(witness_path);
    for (size_t i = roles.find('B'); i < roles.size(); ++i)
      cluster.network.block(leader.address(), machine_at(i).address());
    put_key(cluster, "acknowledged");
    ASSERT_TRUE(has_key(leader, "acknowledged"));
    for (auto& machine : cluster.machines) machine->crash(Machine::Loss::power);
    disk.overwrite(witness_path, 0, old_witness);
    const std::string segment = forgetful.wal_dir() + "/" + wal::SegmentName().text();
    const size_t at = disk.peek(segment, 0, SIZE_MAX).find("acknowledged");
    ASSERT_NE(at, std::string::npos);
    disk.overwrite(segment, at / kSectorBytes * kSectorBytes, std::string(kSectorBytes, '\0'));
    cluster.network.heal();

    for (const char step : GetParam()) {
      if (step == '.') cluster.run(std::chrono::seconds(5));
      for (size_t i = 0; i < roles.size(); ++i) {
        if (roles[i] != step) continue;
        machine_at(i).crash(Machine::Loss::process);
        machine_at(i).start();
      }
    }
    cluster.run(std::chrono::seconds(20));
    for (auto& machine : cluster.machines) EXPECT_TRUE(machine->down() || has_key(*machine, "acknowledged"));
    EXPECT_EQ(cluster.violations, std::vector<std::string>());
    EXPECT_EQ(cluster.ended, std::vector<std::string>());
  }
};

TEST_P(BootAfterPowerFailure, KeepsAWriteThatOneDiskHasLost) {
  for (const int members : {3, 5})
    for (uint64_t seed = 1; seed <= 4; ++seed) run(members, /*pre_vote=*/seed % 2 == 0, seed);
}

INSTANTIATE_TEST_SUITE_P(AllReturn, BootAfterPowerFailure,
                         testing::Values("FBL", "FB......L", "F......B.L", "B......F.L", "F.F.B.L"));
INSTANTIATE_TEST_SUITE_P(SomeStayDown, BootAfterPowerFailure, testing::Values("LF", "LB", "FB"));

TEST(BootAfterReboot, AQuorumElectsALeaderWithoutTheThirdVoter) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  for (auto& machine : cluster.machines) machine->crash(Machine::Loss::power);
  for (const size_t i : {0, 1}) cluster[i].start();
  cluster.run(4 * cluster[0].config().election_timeout());
  EXPECT_NE(cluster.leader(), nullptr);
}

enum class WalHarm : uint8_t { torn_tail, torn_tail_and_corrupt_record, lost_end };
// The further parameters: the database has the write too; the survivor leads, so the others can't use its term again.
class BootAfterRollbackOfTheOthers : public testing::TestWithParam<std::tuple<WalHarm, bool, bool>> {};

// Rule 9 of docs/decisions/0117 must also hold for a member that repairs its WAL from the others.
TEST_P(BootAfterRollbackOfTheOthers, KeepsItsCommittedEntries) {
  const auto [harm, is_applied, leads] = GetParam();
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.backend_batch_interval = std::chrono::seconds(is_applied ? 1 : 3600);
  SimCluster cluster(knobs);
  cluster.start();
  put_key(cluster, "common");
  put_key(cluster, std::string(wal::kBlockBytes, 'p'));  // so that parity doesn't cover the first key
  Machine& survivor = cluster[(cluster.leader()->address().value + (leads ? 0 : 1)) % 3];
  std::vector<size_t> others = {0, 1, 2};
  std::erase_if(others, [&](size_t i) { return &cluster[i] == &survivor; });
  const auto restart_others = [&](const auto& change) {
    for (const size_t i : others) cluster[i].crash(Machine::Loss::process);
    for (const size_t i : others) change(i), cluster[i].start();
    cluster.run(std::chrono::seconds(8));
  };
  Machine::Backup old[3];
  restart_others([&](size_t i) { old[i] = cluster[i].back_up(); });
  put_key(cluster, "the only copy");
  cluster.run(std::chrono::seconds(5));
  const std::string last_key(2 * wal::kBlockBytes, 'z');
  if (harm == WalHarm::lost_end) put_key(cluster, last_key);
  survivor.crash(Machine::Loss::process);
  restart_others([&](size_t i) { cluster[i].restore(old[i]); });
  restart_others([](size_t) {});  // for a term that the survivor hasn't seen
  for (int i = 0; i < 5; ++i) put_key(cluster, "other history");

  const std::string path = survivor.wal_dir() + "/0000000000000000-0000000000000000.wal";
  const std::string bytes = survivor.disk().peek(path, 0, SIZE_MAX);
  const size_t used = wal::without_trailing_zeros(bytes).size(), last_record = bytes.find(last_key);
  ASSERT_EQ(last_record != std::string::npos, harm == WalHarm::lost_end);
  survivor.expects_corruption = true;
  if (harm != WalHarm::lost_end) survivor.disk().flip_bit(path, used + 2 * kSectorBytes, 0);
  if (harm == WalHarm::torn_tail_and_corrupt_record) corrupt_in_wal(survivor, "common");
  if (harm == WalHarm::lost_end) survivor.disk().overwrite(path, last_record, std::string(used - last_record, '\0'));
  survivor.start();
  cluster.run(std::chrono::seconds(30));
  // It takes nothing from another history, so it waits if it needs an entry.
  if (harm == WalHarm::lost_end || (harm == WalHarm::torn_tail_and_corrupt_record && !is_applied)) {
    EXPECT_EQ(survivor.boot_state(), BootState::repairing);
    EXPECT_NE(survivor.boot_progress().find("other members lack entry"), std::string::npos) << survivor.boot_progress();
    return;
  }
  ASSERT_TRUE(survivor.running()) << survivor.boot_progress();
  EXPECT_EQ(survivor.member().info().fence(), consensus::Fence::other_history);
  EXPECT_TRUE(has_key(survivor, "the only copy"));
  EXPECT_FALSE(has_key(survivor, "other history"));
}

INSTANTIATE_TEST_SUITE_P(Boot, BootAfterRollbackOfTheOthers,
                         testing::Combine(testing::Values(WalHarm::torn_tail, WalHarm::torn_tail_and_corrupt_record,
                                                          WalHarm::lost_end),
                                          testing::Bool(), testing::Bool()));

// How the survivor's log would be brought up to date, and whether its term is ahead of the others'.
enum class CatchUp : uint8_t { memory, wal, snapshot };
class SurvivorOfARollback : public testing::TestWithParam<std::tuple<CatchUp, bool>> {};

TEST_P(SurvivorOfARollback, KeepsItsWritesAndLetsTheOthersServe) {
  const auto [catch_up, has_later_term] = GetParam();
  Knobs knobs = quiet_knobs(3, 3);
  if (catch_up != CatchUp::memory) knobs.config.snapshot_count = knobs.config.snapshot_catchup_entries = 2;
  knobs.config.catches_up_from_files = catch_up == CatchUp::wal;
  SimCluster cluster(knobs);
  cluster.start();
  const size_t first = cluster.leader()->address().value, second = (first + 1) % 3;
  Machine& survivor = cluster[(first + 2) % 3];
  const auto restart = [&](const auto& change) {
    for (const size_t i : {first, second}) cluster[i].crash(Machine::Loss::process);
    for (const size_t i : {first, second}) change(i), cluster[i].start();
    cluster.run(std::chrono::seconds(8));
  };
  Machine::Backup old[3];
  restart([&](size_t i) { old[i] = cluster[i].back_up(); });
  for (int i = 0; i < (has_later_term ? 4 : 0); ++i) restart([](size_t) {});
  put_key(cluster, "the only copy");
  cluster.run(std::chrono::seconds(2));
  survivor.crash(Machine::Loss::process);
  restart([&](size_t i) { cluster[i].restore(old[i]); });
  for (int i = 0; i < 40; ++i) put_key(cluster, "other history");

  for (int start = 0; start < 2; ++start) {
    survivor.start();
    cluster.run(std::chrono::seconds(40));
    EXPECT_EQ(survivor.member().info().fence(), consensus::Fence::other_history);
    EXPECT_TRUE(has_key(survivor, "the only copy"));
    EXPECT_FALSE(has_key(survivor, "other history"));
    ASSERT_NE(cluster.leader(), nullptr);
    EXPECT_TRUE(has_key(*cluster.leader(), "other history"));
    survivor.crash(Machine::Loss::process);
  }
}

INSTANTIATE_TEST_SUITE_P(Boot, SurvivorOfARollback,
                         testing::Combine(testing::Values(CatchUp::memory, CatchUp::wal, CatchUp::snapshot),
                                          testing::Bool()));

// The stray write stands for a fault of the memory, so it has a valid checksum.
TEST(BootAfterDivergence, AnOutvotedMemberGetsTheDatabaseOfTheOthers) {
  for (const bool leads : {false, true}) {
    SimCluster cluster(quiet_knobs(3, 3));
    cluster.on_ended = [&](Machine& machine) {
      cluster.scheduler.after(std::chrono::seconds(1), [&machine] { machine.start(); });
    };
    cluster.start();
    put_key(cluster, "first");
    Machine& victim = cluster[(cluster.leader()->address().value + (leads ? 0 : 1)) % 3];
    victim.member().info().store()->write().put("stray", "", {});
    put_key(cluster, "second");
    cluster.run(std::chrono::seconds(60));
    EXPECT_EQ(cluster.ended.size(), 1u);
    for (auto& machine : cluster.machines) {
      EXPECT_TRUE(has_key(*machine, "second"));
      EXPECT_FALSE(has_key(*machine, "stray"));
    }
  }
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
