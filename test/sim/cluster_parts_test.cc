// Tests the parts of a simulation on a small cluster: clients, faults, membership changes, snapshots and calls between
// members.
#include <set>

#include "apply/alarm_store.h"
#include "backend/engine.h"
#include "base/errors.h"
#include "google/protobuf/text_format.h"
#include "membership/cluster.h"
#include "raft_internal.pb.h"
#include "sim/administrator.h"
#include "sim/data_copies.h"
#include "sim/nemesis.h"
#include "sim/peer_traffic.h"
#include "sim/rights.h"
#include "sim/space_model.h"
#include "sim/workload.h"
#include "sim_cluster.h"
#include "test/throwing_process.h"

namespace holdfast::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// --- clients ---

// Ann may use the keys from k0 to k2 while the store has revision 2, and none at revision 4.
class RightsCheckerTest : public testing::Test {
 protected:
  RightsCheckerTest() {
    for (const char* change :
         {"auth_user_add { name: 'root' }", "auth_user_grant_role { user: 'root' role: 'root' }",
          "auth_user_add { name: 'ann' }", "auth_role_add { name: 'r' }",
          "auth_user_grant_role { user: 'ann' role: 'r' }",
          "auth_role_grant_permission { name: 'r' perm { permType: READWRITE key: 'k0' range_end: 'k2' } }",
          "auth_enable {}"})
      commit("root", 0, change, 1);
    commit("ann", 7, "put { key: 'k1' value: 'allowed' }", 2);
    commit("ann", 6, "put { key: 'k1' value: 'old revision' }", 2);
    commit("root", 7, "auth_user_revoke_role { name: 'ann' role: 'r' }", 2);
    commit("ann", 8, "put { key: 'k1' value: 'revoked' }", 3);
  }
  void commit(const char* user, uint64_t auth_revision, const char* text, int64_t revision) {
    etcdserverpb::InternalRaftRequest request;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request));
    request.mutable_header()->set_username(user);
    request.mutable_header()->set_auth_revision(auth_revision);
    checker.on_committed(
        {.index = checker.committed() + 1, .data = SharedBytes::concat("", client::serialize_small(request), "")});
    checker.on_applied(checker.committed(), revision);
  }
  bool accepts_read(const char* end, Index began, int64_t revision) {
    checker.on_response("ann", {.key = "k1", .end = end}, began,
                        {.outcome = Outcome::ok, .result = {.revision = revision}});
    return checker.check({}).holds();
  }
  bool accepts_value(const char* value) {
    return checker.check({{2, {WatchEvent{.key = "k1", .value = value}}}}).holds();
  }

  PermissionChecker checker;
};

TEST_F(RightsCheckerTest, FindsAReadBeyondThePermission) {
  EXPECT_TRUE(accepts_read("k2", Index(0), 2));
  EXPECT_FALSE(accepts_read("k3", Index(0), 2));
}

TEST_F(RightsCheckerTest, FindsAReadOfALaterRevision) { EXPECT_FALSE(accepts_read("k2", Index(0), 4)); }

TEST_F(RightsCheckerTest, FindsAReadAfterTheRevocation) { EXPECT_FALSE(accepts_read("k2", Index(10), 2)); }

TEST_F(RightsCheckerTest, FindsAWrongDenial) {
  const KvResponse denied{.outcome = Outcome::refused, .status = error(EtcdError::permission_denied)};
  checker.on_response("ann", {.key = "k1"}, Index(8), denied);
  EXPECT_TRUE(checker.check({}).holds());
  checker.on_response("root", {.key = "k1"}, Index(8), denied);
  EXPECT_TRUE(checker.check({}).violated());
}

TEST_F(RightsCheckerTest, FindsValuesThatWereStoredWithoutPermission) {
  EXPECT_TRUE(accepts_value("allowed"));
  EXPECT_FALSE(accepts_value("old revision"));
  EXPECT_FALSE(accepts_value("revoked"));
}

TEST(Workload, ProbesSayWhetherAMachineServes) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  std::vector<bool> served;
  workload.probe(0, [&](bool yes) { served.push_back(yes); });
  cluster.run(seconds(10));
  cluster[0].crash(Machine::Loss::power);
  workload.probe(0, [&](bool yes) { served.push_back(yes); });
  cluster.run(seconds(10));
  EXPECT_EQ(served, (std::vector<bool>{true, false}));
  EXPECT_TRUE(workload.idle());
}

TEST(Workload, RecordsEachOperationOnceAndBecomesIdle) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.clients.clients = 5;  // a quarter of them only read
  SimCluster cluster(knobs);
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  workload.start();
  cluster.run(seconds(20));
  workload.stop();
  cluster.run(seconds(20));
  EXPECT_TRUE(workload.idle());
  EXPECT_GT(workload.counts().acknowledged, 100u);
  EXPECT_LT(workload.counts().unknown, 10u) << "refused revocations at most";
  const uint64_t before = workload.counts().operations;
  cluster.run(seconds(20));
  EXPECT_EQ(workload.counts().operations, before);
  std::set<KvKind> kinds;
  for (const HistoryEntry& entry : workload.history()) kinds.insert(entry.op.kind);
  EXPECT_EQ(kinds.size(), 5u);
  for (const auto& machine : cluster.machines) EXPECT_EQ(machine->proposals_pending(), 0u);
}

// --- faults ---

TEST(Nemesis, BreaksAndHealsEverything) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.between_faults = milliseconds(200);
  uint64_t faults = 0;
  uint64_t starts = 0;
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    SimCluster cluster(knobs, seed);
    Nemesis nemesis(cluster.scheduler, cluster.network, cluster.machines, cluster.knobs, cluster.log);
    cluster.on_ended = [&](Machine& machine) { EXPECT_TRUE(nemesis.explains_exit(machine)) << cluster.ended.back(); };
    cluster.start();
    nemesis.start();
    cluster.run(seconds(20));
    nemesis.heal();
    faults += nemesis.faults();
    cluster.run(seconds(30));
    for (const auto& a : cluster.machines) {
      EXPECT_TRUE(a->serving()) << a->name() << " of seed " << seed;
      EXPECT_FALSE(a->process()->paused());
      starts += a->starts();
      for (const auto& b : cluster.machines) EXPECT_FALSE(cluster.network.blocked(a->address(), b->address()));
    }
    EXPECT_NE(cluster.leader(), nullptr) << "seed " << seed;
    EXPECT_TRUE(cluster.violations.empty());
    cluster.end();
  }
  EXPECT_GT(faults, 300u);
  EXPECT_GT(starts, 50u);
}

TEST(Nemesis, ToleratesAnExitOnlyIfTheDiskHasFailedThatProcess) {
  SimCluster cluster(quiet_knobs(1, 1));
  Nemesis nemesis(cluster.scheduler, cluster.network, cluster.machines, cluster.knobs, cluster.log);
  std::vector<bool> explained;
  cluster.on_ended = [&](Machine& machine) { explained.push_back(nemesis.explains_exit(machine)); };
  Machine& machine = cluster[0];
  const auto exit_with = [&](void (SimProcess::*exit)(std::string_view)) {
    machine.rpc().post([&machine, exit] { (machine.process()->*exit)("it just ended"); });
    cluster.run(seconds(30));
  };
  const auto fail_a_write = [&] {
    machine.disk().set_faults({.write_error_ppm = 1'000'000});
    EXPECT_FALSE((*machine.disk().open("/file", env::OpenMode::create_or_open))->write_at(0, "x").ok());
    machine.disk().set_faults({});
  };
  cluster.start();
  fail_a_write();
  exit_with(&SimProcess::die);
  ASSERT_TRUE(machine.serving());
  exit_with(&SimProcess::die);
  ASSERT_TRUE(machine.down()) << "nobody starts it";
  cluster.start();
  fail_a_write();
  exit_with(&SimProcess::restart);  // which only corruption explains
  EXPECT_EQ(explained, (std::vector<bool>{true, false, false}));
  cluster.end();
}

// --- the oracles ---

// Flips a bit wherever the machine's file has `text`.
void corrupt_text(Machine& machine, const std::string& path, std::string_view text) {
  const std::string bytes = machine.disk().peek(path, 0, SIZE_MAX);
  ASSERT_TRUE(bytes.contains(text));
  for (size_t at = bytes.find(text); at != std::string::npos; at = bytes.find(text, at + 1))
    machine.disk().flip_bit(path, at, 0);
}

void put_through(SimCluster& cluster, Machine& machine, const std::string& value) {
  machine.rpc().post([&] {
    EncodedRequest put = request_of({.kind = KvKind::put, .key = "key", .value = value}, 0);
    serve_call(machine, machine.root_context(), put.path, std::move(put.message), [](const auto&) {});
  });
  cluster.run(seconds(1));
}

TEST(DataCopies, AValueIsLostOnlyIfEveryCopyIsCorrupt) {
  SimCluster cluster(quiet_knobs(2, 2));
  cluster.start();
  for (const char* value : {"first value", "second value"}) put_through(cluster, cluster[0], value);
  corrupt_text(cluster[0], cluster[0].database_path(), "first value");
  corrupt_text(cluster[1], cluster[1].database_path(), "second value");
  EXPECT_EQ(find_loss(cluster[0], cluster.machines), std::nullopt);
  EXPECT_EQ(find_loss(cluster[1], cluster.machines), std::nullopt);
  corrupt_text(cluster[1], cluster[1].database_path(), "first value");
  EXPECT_EQ(find_loss(cluster[0], cluster.machines), Excuse::lost_record);
}

TEST(DataCopies, AnEntryIsLostOnlyIfEveryCopyIsCorrupt) {
  Knobs knobs = quiet_knobs(2, 2);
  knobs.config.backend_batch_interval = seconds(100);  // so that only the WALs have the values
  SimCluster cluster(knobs);
  cluster.start();
  for (const char* value : {"first value", "a", "second value", "b", "c"}) put_through(cluster, cluster[0], value);
  cluster.end();
  const auto corrupt = [](Machine& machine, std::string_view text) {
    for (const std::string& path : machine.disk().files_under(machine.wal_dir()))
      if (path.ends_with(".wal")) corrupt_text(machine, path, text);
  };
  corrupt(cluster[0], "first value");
  corrupt(cluster[1], "second value");
  EXPECT_EQ(find_loss(cluster[0], cluster.machines), std::nullopt);
  EXPECT_FALSE(has_damaged_wal_end(cluster[0]));
  corrupt(cluster[1], "first value");
  EXPECT_EQ(find_loss(cluster[0], cluster.machines), Excuse::lost_entry);
}

TEST(SpaceModel, CountsOnlyWhatNoRequestedCompactionFrees) {
  Knobs knobs = quiet_knobs(1, 1);
  knobs.config.quota_backend_bytes = 200'000;
  SimCluster cluster(knobs);
  cluster.start();
  std::vector<std::string> violations;
  SpaceModel model(cluster.scheduler, cluster.machines, knobs.config,
                   [&](std::string what) { violations.push_back(std::move(what)); });
  const auto refuse = [&] {
    model.on_write(cluster[0], "Put",
                   request_of({.kind = KvKind::put, .key = "key"}, 0).message)(error(EtcdError::no_space));
  };
  model.on_applied(cluster[0]);
  for (int64_t revision = 2; revision < 20; ++revision)
    model.on_change({.key = "key", .value = std::string(10'000, 'x'), .revision = revision});
  refuse();
  EXPECT_EQ(violations.size(), 0u);
  model.on_compaction(19);
  for (int second = 0; second < 40; ++second) {  // until no member can remember the old data
    put_through(cluster, cluster[0], "value");
    model.on_change({.key = "key", .revision = 20 + second});
    model.on_applied(cluster[0]);
  }
  refuse();
  EXPECT_EQ(violations.size(), 1u);
}

// --- the end of a process ---

// How long nobody leads once the leader's process was killed.
env::Duration time_without_leader(bool refused, uint64_t seed) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.refused_dials = refused;
  SimCluster cluster(knobs, seed);
  cluster.start();
  Machine* const old = cluster.leader();
  old->crash(Machine::Loss::process);
  const env::Instant killed = cluster.scheduler.now();
  while (cluster.leader() == nullptr && cluster.scheduler.now() - killed < seconds(30)) cluster.run(milliseconds(10));
  EXPECT_TRUE(cluster.violations.empty());
  return cluster.scheduler.now() - killed;
}

// docs/decisions/0022
TEST(RefusedDials, FollowersDoNotWaitForACrashedLeader) {
  int faster = 0;
  for (uint64_t seed = 1; seed <= 5; ++seed)
    faster += time_without_leader(true, seed) + milliseconds(300) < time_without_leader(false, seed) ? 1 : 0;
  EXPECT_GE(faster, 4);  // a first election can fail
}

// --- a disk that lies ---

// A follower that nobody needs; null: none.
Machine* dispensable(SimCluster& cluster) {
  return cluster.find([&](Machine& m) { return others_have_all_of(m, cluster.machines); });
}

TEST(LyingDisk, MemberIsDispensableIfAMajorityHasItsData) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Machine* const leader = cluster.leader();
  EXPECT_FALSE(others_have_all_of(*leader, cluster.machines));
  Machine* const follower = dispensable(cluster);
  ASSERT_NE(follower, nullptr) << "at least one follower voted for the leader, and the other one can be done without";
  for (const auto& other : cluster.machines) {
    if (other.get() == leader || other.get() == follower) continue;
    cluster.network.block(leader->address(), other->address());
    cluster.network.block(follower->address(), other->address());
  }
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  workload.probe(static_cast<size_t>(leader->address().value), [](bool served) { EXPECT_TRUE(served); });
  cluster.run(milliseconds(500));
  EXPECT_FALSE(others_have_all_of(*follower, cluster.machines)) << "only it and the leader have the last entry";
  cluster.end();
}

TEST(LyingDisk, MemberThatLostSyncedDataRecoversIt) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  Machine* const liar = dispensable(cluster);
  ASSERT_NE(liar, nullptr);
  liar->disk().set_faults({.lost_sync_ppm = 1'000'000});
  workload.probe(0, [](bool served) { EXPECT_TRUE(served); });
  cluster.run(seconds(5));
  ASSERT_TRUE(others_have_all_of(*liar, cluster.machines));
  // Only the log loses its data.
  const std::string database = liar->disk().peek(liar->database_path(), 0, SIZE_MAX);
  liar->crash(Machine::Loss::cache);
  ASSERT_TRUE((*liar->disk().open(liar->database_path(), env::OpenMode::read_write))->write_at(0, database).ok());
  liar->expects_corruption = true;
  liar->start();
  cluster.run(seconds(5));
  ASSERT_EQ(liar->boot_state(), member::Boot::State::serving);
  EXPECT_FALSE(liar->member().has_missed_entries());
  EXPECT_TRUE(cluster.violations.empty());
}

TEST(LyingDisk, DataWrittenBackInTimeSurvives) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  for (const auto& machine : cluster.machines) machine->disk().set_faults({.lost_sync_ppm = 1'000'000});
  workload.probe(0, [](bool served) { EXPECT_TRUE(served); });
  cluster.run(seconds(5));
  for (const auto& machine : cluster.machines) {
    machine->crash(Machine::Loss::power);
    machine->start();
  }
  cluster.run(seconds(10));
  EXPECT_TRUE(cluster.ended.empty() && cluster.violations.empty());
  EXPECT_NE(cluster.leader(), nullptr);
}

// --- corrupt data ---

// Writes a record with a valid checksum, as a fault in the state machine would.
void change_first_value(Machine& machine) {
  ThrowingProcess process;
  NullLogger log;
  backend::LmdbOptions options = machine.database_options;
  options.path = machine.database_path();
  const auto engine = *backend::open_lmdb_engine(options, machine.disk(), process, log);
  const auto reader = engine->make_reader();
  reader->begin();
  const auto first = reader->cursor(backend::Bucket::key);
  ASSERT_TRUE(first->next().value());
  std::string key(first->key()), value(first->value());
  reader->end();
  value.back() ^= 1;
  ASSERT_TRUE(engine->commit([&](auto& writer) { writer.put(backend::Bucket::key, key, value); }).ok());
}

// Three members, and one that comes back with a value in its database that nobody wrote.
std::unique_ptr<SimCluster> with_corrupt_member(const cluster::CorruptionChecks& checks) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.corruption_checks = checks;
  auto cluster = std::make_unique<SimCluster>(knobs);
  cluster->start();
  Workload workload(cluster->scheduler, cluster->machines, cluster->knobs.clients);
  workload.probe(0, [](bool served) { EXPECT_TRUE(served); });
  cluster->run(seconds(10));
  Machine& corrupted = *cluster->find([&](Machine& m) { return &m != cluster->leader(); });
  corrupted.crash(Machine::Loss::process);
  change_first_value(corrupted);
  corrupted.start();
  cluster->run(seconds(30));
  return cluster;
}

// OPS-14
TEST(CorruptionChecks, DivergedMemberDoesNotRejoin) {
  const auto cluster = with_corrupt_member({.initial = true});
  ASSERT_EQ(cluster->ended.size(), 1u);
  EXPECT_NE(cluster->ended[0].find("found data inconsistency with peers"), std::string::npos) << cluster->ended[0];
}

TEST(CorruptionChecks, DivergedMemberGetsTheAlarm) {
  const auto cluster = with_corrupt_member({.interval = seconds(2)});
  EXPECT_TRUE(cluster->ended.empty());
  for (const auto& machine : cluster->machines) {
    const auto alarms = machine->member().info().alarms();
    ASSERT_EQ(alarms.size(), 1u);
    EXPECT_EQ(alarms[0].type, apply::AlarmType::corrupt);
    EXPECT_NE(alarms[0].member, cluster->leader()->id());
  }
}

// --- snapshots ---

Knobs with_snapshots() {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.snapshot_count = 5;
  knobs.config.snapshot_catchup_entries = 1;
  knobs.clients.clients = 10;  // a quarter of them only read, and three might be such readers
  return knobs;
}

// Leaves `late` alone until the others have let go of the log.
void leave_behind(SimCluster& cluster, Workload& workload, Machine& late) {
  for (const auto& other : cluster.machines) {
    cluster.network.block(late.address(), other->address());
    cluster.network.block(other->address(), late.address());
  }
  workload.start();
  cluster.run(seconds(30));
}

TEST(SnapshotStream, BringsALateMemberUpToDate) {
  SimCluster cluster(with_snapshots());
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  Machine& late = *cluster.find([&](Machine& m) { return &m != cluster.leader(); });
  leave_behind(cluster, workload, late);
  cluster.network.heal();
  workload.stop();
  cluster.run(seconds(30));
  EXPECT_GE(late.snapshots_installed(), 1u);
  EXPECT_EQ(late.member().info().applied(), cluster.leader()->member().info().applied());
  EXPECT_TRUE(cluster.violations.empty());
}

TEST(SnapshotStream, IsResentAfterAFailure) {
  SimCluster cluster(with_snapshots());
  cluster.start();
  Workload workload(cluster.scheduler, cluster.machines, cluster.knobs.clients);
  Machine& late = *cluster.find([&](Machine& m) { return &m != cluster.leader(); });
  leave_behind(cluster, workload, late);
  // As slow as a piece a second; cut in the middle of it, three times.
  cluster.network.heal();
  LinkQuality slow;
  slow.snapshot_bytes_per_second = 2'000;
  cluster.network.set_quality(slow);
  workload.stop();
  for (int i = 0; i < 3; ++i) {
    cluster.run(milliseconds(3'500));
    EXPECT_EQ(late.snapshots_installed(), 0u);
    cluster.network.heal();  // its connections are new
    cluster.network.set_quality(slow);
  }
  cluster.network.heal();
  cluster.run(seconds(60));
  uint64_t sent = 0;
  for (const auto& machine : cluster.machines) sent += machine->snapshots_sent();
  EXPECT_GE(sent, 2u);
  EXPECT_GE(late.snapshots_installed(), 1u);
  for (const std::string& path : late.disk().files_under(late.snap_dir()))
    EXPECT_EQ(path.find("/tmp"), std::string::npos) << path;
}

// --- calls ---

TEST(RemoteCalls, CompleteExactlyOnceUnderFaults) {
  SimCluster cluster(quiet_knobs(2, 2));
  cluster.start();
  SimRemoteCalls calls(cluster.scheduler, cluster.network, cluster[0], [&](const std::string& url) {
    return cluster.find([&](Machine& m) { return m.peer_url() == url; });
  });
  std::vector<absl::Status> responses;
  const auto ask = [&](const std::string& url) {
    cluster[0].rpc().post([&, url] {
      calls.get_members({url, seconds(3), &cluster[0].rpc()}, [&](const auto& membership) {
        responses.push_back(membership.status());
        if (!membership.ok()) return;
        EXPECT_EQ(membership->members.size(), 2u);
      });
    });
    cluster.run(seconds(10));
  };
  ask(cluster[1].peer_url());
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_TRUE(responses[0].ok()) << responses[0];
  ask("http://10.9.9.9:2380");
  cluster.network.block(Address{1}, Address{0});  // the request arrives, the response does not
  ask(cluster[1].peer_url());
  cluster.network.unblock(Address{1}, Address{0});
  cluster[1].crash(Machine::Loss::process);
  ask(cluster[1].peer_url());
  ASSERT_EQ(responses.size(), 4u);
  for (size_t i = 1; i < 4; ++i) EXPECT_TRUE(absl::IsUnavailable(responses[i])) << i << responses[i];
}

// --- membership ---

TEST(Administrator, AddsAndRemovesMembersAndBecomesIdle) {
  Knobs knobs = quiet_knobs(1, 4);
  knobs.between_changes = seconds(1);
  SimCluster cluster(knobs);
  Administrator administrator(cluster.scheduler, cluster.machines, cluster.knobs, cluster.log);
  cluster.initial_cluster = [&] { return administrator.initial_cluster(); };
  cluster.on_ended = [&](Machine& machine) {
    EXPECT_EQ(machine.last_exit().cause, OwnExit::Cause::failed_join) << cluster.ended.back();
    cluster.scheduler.after(milliseconds(100), [&machine] {
      if (machine.down() && machine.in_cluster()) machine.start();
    });
  };
  cluster.start();
  administrator.start();
  cluster.run(seconds(300));
  administrator.finish();
  EXPECT_FALSE(administrator.settled());
  cluster.run(seconds(60));
  EXPECT_TRUE(administrator.settled());
  EXPECT_GT(administrator.counts().joined, 5u);
  EXPECT_GT(administrator.counts().left, 3u);
  EXPECT_GT(administrator.counts().promoted, 0u);
  EXPECT_TRUE(cluster.violations.empty());
  // Who is listed is who runs.
  ASSERT_NE(cluster.leader(), nullptr);
  const auto listed = cluster.leader()->member().info().cluster();
  size_t running = 0;
  for (const auto& machine : cluster.machines) {
    if (!machine->in_cluster()) continue;
    ++running;
    EXPECT_TRUE(machine->serving()) << machine->name();
    EXPECT_NE(listed->find(machine->id()), nullptr) << machine->name();
  }
  EXPECT_EQ(running, listed->members().size());
}

TEST(Machine, IsWipedAndRejoinsAsANewMember) {
  SimCluster cluster(quiet_knobs(1, 1));
  cluster.start();
  const MemberId before = cluster[0].id();
  EXPECT_GT(cluster[0].disk().used_bytes(), 0u);
  cluster[0].crash(Machine::Loss::process);
  cluster[0].leave();
  EXPECT_FALSE(cluster[0].in_cluster());
  EXPECT_EQ(cluster[0].disk().used_bytes(), 0u);
  cluster[0].join(MemberId(7));
  EXPECT_EQ(cluster[0].id(), MemberId(7));
  EXPECT_NE(before, MemberId(7));
  // There is no cluster any more that would take it.
  cluster[0].start();
  cluster.run(seconds(30));
  EXPECT_TRUE(cluster[0].down());
  EXPECT_EQ(cluster[0].last_exit().cause, OwnExit::Cause::failed_join);
}

}  // namespace
}  // namespace holdfast::sim
