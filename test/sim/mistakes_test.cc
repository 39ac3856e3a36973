// Makes an administrator's mistakes with addresses, IDs and data directories in a simulated cluster. No process may end
// with an error, the other members must serve, and the history of the probes must be linearizable.
#include "membership/cluster.h"
#include "sim/linearizability.h"
#include "sim/workload.h"
#include "test/sim/sim_cluster.h"

namespace holdfast::sim {
namespace {

using std::chrono::seconds;

class Mistakes : public testing::TestWithParam<int> {
 protected:
  static Knobs small_files() {
    Knobs knobs = quiet_knobs(3, 3);
    knobs.config.wal_segment_bytes = 65'536;
    return knobs;
  }
  void SetUp() override {
    cluster.start();
    leader = cluster.leader();
    ASSERT_NE(leader, nullptr);
    victim = &cluster[(leader->address().value + 1) % 3];
    third = &cluster[(leader->address().value + 2) % 3];
    ASSERT_TRUE(serves(*victim));
  }
  void TearDown() override {
    EXPECT_TRUE(serves(*third));
    EXPECT_EQ(cluster.ended, std::vector<std::string>());
    EXPECT_EQ(cluster.violations, std::vector<std::string>());
    EXPECT_TRUE(check_linearizable(workload.history()).holds());
    cluster.end();
  }

  bool serves(Machine& machine) {
    std::optional<bool> served;
    workload.probe(machine.address().value, [&](bool yes) { served = yes; });
    while (!served) cluster.run(seconds(1));
    return *served;
  }
  // Calls a method of the leader's MembershipChanges, and lets the cluster settle.
  template <class Method, class... Arguments>
  void change(Method method, Arguments... arguments) {
    std::optional<absl::Status> status;
    leader->rpc().post([&] {
      (leader->member().cluster_services().membership.*method)(leader->root_context(), arguments...,
                                                               [&](auto result) { status = result.status(); });
    });
    while (!status) cluster.run(seconds(6));
    EXPECT_EQ(*status, absl::OkStatus());
  }
  void add(const std::string& url) {
    change(&server::MembershipChanges::add, std::vector{url}, server::MembershipChanges::Role::voter);
  }
  void update(const Machine& machine, const std::string& url) {
    change(&server::MembershipChanges::update, machine.id(), std::vector{url});
  }
  void restart(Machine& machine, const Machine::Backup& backup) {
    machine.crash(Machine::Loss::process);
    machine.restore(backup);
    machine.start();
    cluster.run(seconds(6));
  }
  Machine::Backup back_up(Machine& machine) {
    machine.crash(Machine::Loss::process);
    Machine::Backup backup = machine.back_up();
    restart(machine, backup);
    return backup;
  }

  SimCluster cluster{small_files(), static_cast<uint64_t>(GetParam())};
  Workload workload{cluster.scheduler, cluster.machines, cluster.knobs.clients};
  Machine *leader = nullptr, *victim = nullptr, *third = nullptr;
};
INSTANTIATE_TEST_SUITE_P(Seeds, Mistakes, testing::Range(1, 6));

// MEM-12
TEST_P(Mistakes, NewMemberHasTheAddressOfARunningOne) {
  add(victim->alias_url());
  EXPECT_GT(victim->misdelivered(), 0u);
  EXPECT_TRUE(serves(*victim));
}

TEST_P(Mistakes, SwappedAddresses) {
  update(*victim, third->alias_url());
  update(*third, victim->alias_url());
  EXPECT_TRUE(serves(*victim));
  back_up(*victim);  // a restart
  EXPECT_TRUE(serves(*victim));
  // Each of the two now sends itself the vote request meant for the other.
  leader->crash(Machine::Loss::process);
  cluster.run(seconds(10));
  EXPECT_GT(third->misdelivered(), 0u);
  EXPECT_EQ(cluster.leader(), nullptr);
  leader->start();
  cluster.run(seconds(10));
  // If the new leader is one of the two, it can't reach the other.
  leader = cluster.leader();
  ASSERT_NE(leader, nullptr);
  update(*victim, victim->peer_url());
  update(*third, third->peer_url());
  EXPECT_TRUE(serves(*victim));
}

// MEM-15
TEST_P(Mistakes, RemovedMemberReturnsWithItsOldId) {
  const Machine::Backup old = back_up(*victim);
  change(&server::MembershipChanges::remove, victim->id());
  add(victim->peer_url());
  for (const Machine::Backup& directory : {old, Machine::Backup()}) {
    const uint64_t before = victim->misdelivered();
    restart(*victim, directory);
    EXPECT_GT(victim->misdelivered(), before);
    EXPECT_TRUE(victim->down());
  }
}

TEST_P(Mistakes, MemberThatLostEntriesIsRepairedByTheNextLeader) {
  const Machine::Backup old = back_up(*victim);
  for (const Machine::Backup& directory : {old, Machine::Backup()}) {
    ASSERT_TRUE(serves(*victim));
    if (directory.files.empty()) {  // an empty member starts only with --initial-cluster-state=existing
      cluster.initial_cluster = [this] { return config_of(cluster.knobs, 0).initial_cluster; };
      const MemberId id = victim->id();
      victim->crash(Machine::Loss::process);
      victim->leave();
      victim->join(id);
    }
    restart(*victim, directory);
    EXPECT_FALSE(serves(*victim));
    EXPECT_TRUE(serves(*third));
    back_up(*cluster.leader());  // a restart
    EXPECT_TRUE(serves(*victim));
  }
}

TEST_P(Mistakes, ALaggingFollowerRemembersWhatTheRolledBackOneHad) {
  const Machine::Backup old = back_up(*victim);
  cluster.network.block(leader->address(), third->address());
  ASSERT_TRUE(serves(*leader));
  leader->crash(Machine::Loss::process);
  restart(*victim, old);
  cluster.run(seconds(30));
  EXPECT_EQ(cluster.leader(), nullptr);
  EXPECT_TRUE(victim->member().status().lacks_entries);
  cluster.network.heal();
  leader->start();
  cluster.run(seconds(10));
  EXPECT_TRUE(serves(*victim));
}

TEST_P(Mistakes, OneOfTwoVotersIsRolledBack) {
  change(&server::MembershipChanges::remove, victim->id());
  const Machine::Backup old = back_up(*third);
  ASSERT_TRUE(serves(*third));
  restart(*third, old);
  cluster.run(seconds(10));
}

TEST_P(Mistakes, RestoredCopyElectsNoMemberThatLacksAcknowledgedWrites) {
  const Machine::Backup old = back_up(*victim);
  third->crash(Machine::Loss::process);
  ASSERT_TRUE(serves(*leader));
  victim->crash(Machine::Loss::process);
  victim->restore(old);
  victim->start();
  cluster.run(seconds(1));
  leader->crash(Machine::Loss::process);
  third->start();
  cluster.run(seconds(20));
  EXPECT_EQ(cluster.leader(), nullptr);
  leader->start();
  cluster.run(seconds(10));
}

}  // namespace
}  // namespace holdfast::sim
