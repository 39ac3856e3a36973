// Test fixture for the services behind the cluster RPCs, based on V3World. Conf changes are applied to the member list
// at once, and the test sets the responses of other members.
#pragma once

#include <map>
#include <vector>

#include "raft/raftpb.h"
#include "server/membership_changes.h"
#include "test/member/cluster/fake_remote.h"
#include "test/member/server/v3_world.h"

namespace holdfast::server {

constexpr MemberId kSelf{0xabc}, kLearner{0xfff}, kTwo{0x2}, kThree{0x3};

class FakeConfChanges : public consensus::ConfChangeProposer {
 public:
  explicit FakeConfChanges(FakeMember& member) : member_(member) {}
  void propose_conf_change(const consensus::CallContext& context, raft::ConfChange change,
                           consensus::ProposalDone done) override {
    auto result = std::make_unique<apply::Result>();
    // Copied, because others may still use the old list.
    auto cluster = std::make_shared<membership::RaftCluster>(*member_.cluster_now);
    result->status = cluster->validate(change, 1);
    membership::RecordChanges records;
    if (result->status.ok()) cluster->apply(change, records);
    member_.cluster_now = cluster;
    changes.push_back(std::move(change));
    context.reply_on->post([result = std::move(result), done = std::move(done)]() mutable { done(std::move(result)); });
  }
  std::vector<raft::ConfChange> changes;

 private:
  FakeMember& member_;
};

class FakeRaft : public consensus::RaftControl {
 public:
  explicit FakeRaft(FakeMember& member) : member_(member) {}
  void begin_transfer(MemberId to) override {
    transfers.push_back(to);
    if (transfers_succeed) member_.leader_id = to.value;
  }
  void query_match_index(MemberId id, env::Executor& reply_on,
                         UniqueFunction<void(absl::StatusOr<Match>)> done) override {
    absl::StatusOr<Match> match = error(EtcdError::member_not_found);
    if (member_.leader_id != member_.member_id().value)
      match = error(EtcdError::not_leader);
    else if (matches.contains(id))
      match = Match{matches[id], Index(100)};
    reply_on.post([match, done = std::move(done)]() mutable { done(match); });
  }
  bool transfers_succeed = true;
  std::vector<MemberId> transfers;
  std::map<MemberId, Index> matches;

 private:
  FakeMember& member_;
};

class FakePeers : public consensus::NoPeers {
 public:
  env::Instant active_since(MemberId id) const override {
    const auto it = active.find(id);
    return it == active.end() ? env::Instant{} : it->second;
  }
  std::map<MemberId, env::Instant> active;
};

struct ClusterWorld {
  ClusterWorld(V3World& w, const env::Clock& clock,
               MembershipChanges::Options options = {.request_timeout = std::chrono::seconds(7),
                                                     .election_timeout = std::chrono::seconds(1)})
      : conf_changes(w.member),
        raft(w.member),
        membership({.proposer = conf_changes,
                    .reader = w.reader,
                    .member = w.member,
                    .permissions = w.access,
                    .raft = raft,
                    .peers = peers,
                    .remote = &remote,
                    .clock = clock,
                    .metrics = w.metrics,
                    .log = w.log},
                   options),
        transfer({.raft = raft,
                  .member = w.member,
                  .permissions = w.access,
                  .peers = peers,
                  .remote = &remote,
                  .log = w.log},
                 {std::chrono::milliseconds(100), options.election_timeout, options.request_timeout}),
        downgrades(
            {.proposer = w.proposer, .reader = w.reader, .member = w.member, .permissions = w.access, .log = w.log}) {}

  ClusterServices services() { return {membership, transfer, downgrades}; }

  FakeConfChanges conf_changes;
  FakeRaft raft;
  FakePeers peers;
  cluster::FakeRemote remote;
  MembershipChanges membership;
  LeaderTransfer transfer;
  Downgrades downgrades;
};

}  // namespace holdfast::server
