#include "server/leader_transfer.h"

#include <optional>

#include "gtest/gtest.h"
#include "test/member/server/cluster_world.h"

namespace holdfast::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

struct LeaderTransferTest : ::testing::Test {
  LeaderTransferTest() : cluster(w, w.world.clock) {
    membership::RecordChanges records;
    for (const MemberId id : {kTwo, kThree})
      w.member.cluster_now->add({.id = id, .peer_urls = {"http://" + hex_id(id.value)}, .name = hex_id(id.value)},
                                records);
  }
  LeaderTransfer::Done note() {
    response.reset();
    return [this](absl::Status status) { response = std::move(status); };
  }
  void move(MemberId to) { cluster.transfer.move(w.context(), to, note()); }
  void transfer_leadership() { cluster.transfer.step_down(w.world.owner, cluster::StepDownReason::shutdown, note()); }

  V3World w;
  ClusterWorld cluster;
  std::optional<absl::Status> response;
};

// MNT-09
TEST_F(LeaderTransferTest, MovesToAnotherVoter) {
  move(kTwo);
  w.world.run_ready();
  ASSERT_TRUE(response && response->ok());
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kTwo}));
  move(kThree);
  w.world.run_ready();
  EXPECT_TRUE(is(*response, EtcdError::not_leader)) << "it leads no more";
}

// MNT-09
TEST_F(LeaderTransferTest, OnlyVotersCanLead) {
  for (const MemberId id : {kLearner, MemberId(0x77)}) {
    move(id);
    w.world.run_ready();
    EXPECT_TRUE(is(*response, EtcdError::bad_leader_transferee));
  }
  EXPECT_TRUE(cluster.raft.transfers.empty());
}

// MNT-09, ERR-64
TEST_F(LeaderTransferTest, GivesUpAtTheDeadline) {
  cluster.raft.transfers_succeed = false;
  move(kTwo);
  w.world.pass(milliseconds(6900));
  EXPECT_FALSE(response);
  w.world.pass(milliseconds(200));
  EXPECT_TRUE(is(*response, EtcdError::leader_transfer_timeout));
  consensus::CallContext context = w.context();
  context.deadline = w.world.clock.now() + seconds(1);
  cluster.transfer.move(context, kTwo, note());
  w.world.pass(seconds(1));
  EXPECT_TRUE(is(*response, EtcdError::leader_transfer_timeout)) << "the client's deadline counts";
}

// RAL-10: raft says nothing, so it is looked for.
TEST_F(LeaderTransferTest, DetectsCompletion) {
  cluster.raft.transfers_succeed = false;
  move(kTwo);
  w.world.pass(milliseconds(250));
  EXPECT_FALSE(response);
  w.member.leader_id = kTwo.value;
  w.world.pass(milliseconds(100));
  EXPECT_TRUE(response && response->ok());
}

// OPS-11
TEST_F(LeaderTransferTest, TransfersToLongestConnectedVoter) {
  cluster.peers.active = {{kTwo, env::Instant{200}}, {kThree, env::Instant{100}}, {kLearner, env::Instant{1}}};
  transfer_leadership();
  w.world.run_ready();
  ASSERT_TRUE(response && response->ok());
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kThree}));
}

TEST_F(LeaderTransferTest, AvoidsAVoterThatHasStoppedAcknowledging) {
  cluster.peers.active = {{kTwo, env::Instant{200}}, {kThree, env::Instant{100}}};
  cluster.remote.statuses = {{"http://2", cluster::MemberStatus{.id = kTwo}},
                             {"http://3", cluster::MemberStatus{.id = kThree, .leader_priority = 5}}};
  cluster.raft.matches = {{kTwo, Index(1'000'000)}, {kThree, Index(0)}};
  transfer_leadership();
  w.world.pass(seconds(1));
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kTwo}));

  w.member.leader_id = kSelf.value;
  transfer_leadership();
  w.world.pass(milliseconds(100));
  cluster.raft.matches[kThree] = Index(1'000'000);
  w.world.pass(milliseconds(100));
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kTwo, kThree})) << "a short delay doesn't count";
}

TEST_F(LeaderTransferTest, AvoidsASlowDisk) {
  cluster.peers.active = {{kTwo, env::Instant{200}}, {kThree, env::Instant{100}}};
  cluster.remote.statuses = {{"http://2", cluster::MemberStatus{.id = kTwo}},
                             {"http://3", cluster::MemberStatus{.id = kThree, .has_slow_disk = true}}};
  transfer_leadership();
  w.world.run_ready();
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kTwo}));
}

TEST_F(LeaderTransferTest, TriesAnotherVoterAfterAFailure) {
  cluster.peers.active = {{kTwo, env::Instant{200}}, {kThree, env::Instant{100}}};
  cluster.remote.statuses = {{"http://2", cluster::MemberStatus{.id = kTwo}},
                             {"http://3", cluster::MemberStatus{.id = kThree}}};
  cluster.raft.transfers_succeed = false;
  for (int i = 0; i < 4; ++i) {
    cluster.transfer.step_down(w.world.owner, cluster::StepDownReason::slow_disk, note());
    w.world.pass(seconds(8));
  }
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kThree, kTwo, kThree, kTwo}));

  cluster.raft.transfers.clear();
  transfer_leadership();
  w.world.pass(seconds(2));
  EXPECT_EQ(cluster.raft.transfers, (std::vector<MemberId>{kThree, kTwo})) << "a shutdown tries both";
}

// OPS-11
TEST_F(LeaderTransferTest, NoLeadershipToTransfer) {
  w.member.leader_id = kTwo.value;
  transfer_leadership();
  EXPECT_TRUE(response && response->ok()) << "another leads";
  w.member.leader_id = kSelf.value;
  transfer_leadership();
  EXPECT_TRUE(response && is(*response, EtcdError::unhealthy)) << "nobody is connected";
  membership::RecordChanges records;
  w.member.cluster_now->remove(kTwo, records);
  w.member.cluster_now->remove(kThree, records);
  transfer_leadership();
  EXPECT_TRUE(response && response->ok()) << "the only voter";
  EXPECT_TRUE(cluster.raft.transfers.empty());
}

// OPS-11: the whole cluster is being stopped.
TEST_F(LeaderTransferTest, DoesNotTransferToDisconnectedMembers) {
  cluster.raft.transfers_succeed = false;
  cluster.peers.active[kTwo] = env::Instant{1};
  transfer_leadership();
  w.world.pass(milliseconds(2000));
  EXPECT_FALSE(response) << "it is connected, and may be slow";
  cluster.peers.active[kTwo] = env::Instant{};
  w.world.pass(milliseconds(300));
  cluster.peers.active[kTwo] = env::Instant{2};
  w.world.pass(milliseconds(300));
  EXPECT_FALSE(response) << "it was away for a moment";
  cluster.peers.active[kTwo] = env::Instant{};
  w.world.pass(milliseconds(700));
  EXPECT_TRUE(response && is(*response, EtcdError::unhealthy));
}

}  // namespace
}  // namespace holdfast::server
