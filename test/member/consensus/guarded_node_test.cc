#include "consensus/guarded_node.h"

#include <algorithm>
#include <utility>

#include "consensus/member_dependencies.h"
#include "gtest/gtest.h"

namespace holdfast::consensus {
namespace {

constexpr Index kFirstIndex{3};  // of the snapshot from which the cluster is bootstrapped

// A node whose storage writes finish when the test says so.
class GuardedNodeTest : public testing::Test {
 protected:
  GuardedNode make_node(std::vector<MemberId> voters, bool check_quorum = false) {
    EXPECT_TRUE(storage_.apply_snapshot({.metadata = {{.voters = std::move(voters)}, kFirstIndex, Term(1)}}));
    storage_.set_hard_state({.term = Term(1), .commit = kFirstIndex});
    if (!uncommitted_.empty()) storage_.append(uncommitted_);
    raft::Config config;
    config.id = MemberId(1);
    config.applied = kFirstIndex;
    config.storage = &storage_;
    config.logger = &raft_log_;
    config.async_storage_writes = config.apply_unstable_entries = true;
    config.pre_vote = false;
    config.check_quorum = check_quorum;
    return GuardedNode(config);
  }
  void finish_write(GuardedNode& node) {
    for (raft::Message& order : node.ready().messages) {
      if (order.to != raft::kLocalAppendThread) continue;
      if (!order.entries.empty()) storage_.append(order.entries);
      for (raft::Message& response : order.responses) node.step_from_storage(std::move(response));
    }
  }

  std::vector<raft::Entry> uncommitted_;  // at the start
  raft::MemoryStorage storage_;
  NullLogger log_;
  RaftLog raft_log_{log_};
};

TEST_F(GuardedNodeTest, DoesNotCampaignWithVotersThatAreTwoChangesOld) {
  for (const auto type : {raft::EntryType::conf_change, raft::EntryType::normal, raft::EntryType::conf_change})
    uncommitted_.push_back({.term = Term(1), .index = kFirstIndex + 1 + uncommitted_.size(), .type = type});
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  node.campaign();
  EXPECT_EQ(node.state(), raft::StateType::follower);
  EXPECT_EQ(node.ready().hard_state.value_or(raft::HardState()).commit, kFirstIndex + 1);
}

TEST_F(GuardedNodeTest, VoteRequestsWaitForTheDisk) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  (void)node.campaign();
  const std::vector<raft::Message> messages = node.ready().messages;
  ASSERT_EQ(messages.size(), 1u);
  EXPECT_EQ(messages[0].to, raft::kLocalAppendThread);
  EXPECT_EQ(std::ranges::count(messages[0].responses, raft::MessageType::vote, &raft::Message::type), 2);
}

TEST_F(GuardedNodeTest, DropsMisaddressedMessagesAndImpossibleSnapshots) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto is_taken = [&](MemberId to, std::optional<Index> index, Term term) {
    raft::Message message{.type = raft::MessageType::snap, .to = to, .from = MemberId(2), .term = Term(2)};
    if (index)
      message.snapshot = std::make_shared<raft::Snapshot>(
          raft::Snapshot{.metadata = {{.voters = {MemberId(1), MemberId(2)}}, *index, term}});
    node.step_from_peer(std::move(message));
    return node.term() == Term(2);
  };
  EXPECT_FALSE(is_taken(MemberId(3), Index(10), Term(2)));
  EXPECT_FALSE(is_taken(MemberId(1), std::nullopt, Term(2)));
  EXPECT_FALSE(is_taken(MemberId(1), Index(UINT64_MAX), Term(2)));
  EXPECT_FALSE(is_taken(MemberId(1), Index(10), Term(3)));
  EXPECT_TRUE(is_taken(MemberId(1), Index(10), Term(2)));
}

TEST_F(GuardedNodeTest, OnlyVoterConfirmsNoReadBeforeItsFirstCommit) {
  GuardedNode node = make_node({MemberId(1)});
  (void)node.campaign();
  finish_write(node);  // its vote
  ASSERT_EQ(node.state(), raft::StateType::leader);
  EXPECT_FALSE(node.read_index(SharedBytes(std::string_view("early"))));
  finish_write(node);  // its first entry
  EXPECT_TRUE(node.read_index(SharedBytes(std::string_view("late"))));
  const std::vector<raft::ReadState> reads = node.ready().read_states;
  ASSERT_EQ(reads.size(), 1u);
  EXPECT_EQ(reads[0].index, kFirstIndex + 1);
}

TEST_F(GuardedNodeTest, ARemovedLeaderIsNotTheOnlyVoter) {
  GuardedNode node = make_node({MemberId(1)});
  (void)node.campaign();
  finish_write(node);
  finish_write(node);
  node.apply_conf_change({.type = raft::ConfChangeType::add_node, .node_id = MemberId(2)}, kFirstIndex + 1);
  node.apply_conf_change({.type = raft::ConfChangeType::remove_node, .node_id = MemberId(1)}, kFirstIndex + 1);
  ASSERT_EQ(node.state(), raft::StateType::leader);
  EXPECT_FALSE(node.leads_alone());
  EXPECT_FALSE(node.read_index(SharedBytes(std::string_view("own"))));
  node.step_from_peer({.type = raft::MessageType::read_index,
                       .to = MemberId(1),
                       .from = MemberId(2),
                       .entries = raft::Entries(std::vector<raft::Entry>(1))});
  EXPECT_EQ(std::ranges::count(node.ready().messages, raft::MessageType::read_index_resp, &raft::Message::type), 0);
}

TEST_F(GuardedNodeTest, ACommitIndexGetsNoResponseButAProbeDoes) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto has_response = [&](Index index, Index commit, raft::Entries entries = {}) {
    node.step_from_peer({.type = raft::MessageType::app,
                         .to = MemberId(1),
                         .from = MemberId(2),
                         .term = Term(1),
                         .log_term = Term(1),
                         .index = index,
                         .commit = commit,
                         .entries = std::move(entries)});
    return std::ranges::any_of(node.ready().messages, [](const raft::Message& m) {
      return std::ranges::count(m.responses, raft::MessageType::app_resp, &raft::Message::type) > 0;
    });
  };
  const Index last = kFirstIndex + 1;
  EXPECT_TRUE(has_response(kFirstIndex, kFirstIndex, {raft::Entry{.term = Term(1), .index = last}}));
  EXPECT_FALSE(has_response(last, last));
  EXPECT_TRUE(has_response(last, last));
  EXPECT_TRUE(has_response(last + 1, last + 1)) << "with a rejection";
}

TEST_F(GuardedNodeTest, DistrustsTheReadIndexOfAnOnlyVoterBeforeItsFirstCommit) {
  GuardedNode node = make_node({MemberId(2)});
  const auto is_confirmed_in = [&](Term term) {
    node.step_from_peer({.type = raft::MessageType::read_index_resp,
                         .to = MemberId(1),
                         .from = MemberId(2),
                         .term = term,
                         .index = kFirstIndex,
                         .entries = {raft::Entry()}});
    return !node.ready().read_states.empty();
  };
  EXPECT_TRUE(is_confirmed_in(Term(1)));
  EXPECT_FALSE(is_confirmed_in(Term(2)));
}

TEST_F(GuardedNodeTest, AppliesUnsavedEntriesExceptForConfChanges) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto is_applied_at_once = [&](raft::EntryType type) {
    const Index last = node.committed();
    node.step_from_peer({.type = raft::MessageType::app,
                         .to = MemberId(1),
                         .from = MemberId(2),
                         .term = Term(1),
                         .log_term = Term(1),
                         .index = last,
                         .commit = last + 1,
                         .entries = {raft::Entry{.term = Term(1), .index = last + 1, .type = type}}});
    EXPECT_EQ(node.committed(), last + 1);
    return !node.ready().committed_entries.empty();
  };
  EXPECT_TRUE(is_applied_at_once(raft::EntryType::normal));
  EXPECT_FALSE(is_applied_at_once(raft::EntryType::conf_change));
}

TEST_F(GuardedNodeTest, StopsFollowingWhileItCannotSaveASnapshot) {
  const std::vector<MemberId> voters = {MemberId(1), MemberId(2), MemberId(3)};
  GuardedNode node = make_node(voters);
  raft::Message message{.type = raft::MessageType::snap, .to = MemberId(1), .from = MemberId(2), .term = Term(1)};
  message.snapshot =
      std::make_shared<raft::Snapshot>(raft::Snapshot{.metadata = {{.voters = voters}, Index(99), Term(1)}});
  node.step_from_peer(message);
  (void)node.ready();
  const auto responds_to_heartbeat = [&] {
    node.step_from_peer(
        {.type = raft::MessageType::heartbeat, .to = MemberId(1), .from = MemberId(2), .term = Term(1)});
    return !node.ready().messages.empty();
  };
  EXPECT_TRUE(responds_to_heartbeat());
  for (int i = 0; i < 50; ++i) node.tick();
  EXPECT_FALSE(responds_to_heartbeat());
}

TEST_F(GuardedNodeTest, VotesAgainOnlyWhenItHasItsLostEntriesBack) {
  using enum raft::MessageType;
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto receive = [&](raft::Message message) {
    message.to = MemberId(1);
    message.from = MemberId(2);
    node.step_from_peer(std::move(message));
  };
  const auto considers_a_candidate = [&] {
    receive({.type = vote, .term = Term(9)});
    return node.term() == Term(9);
  };
  receive({.type = app, .term = Term(2), .log_term = Term(1), .index = kFirstIndex});
  receive({.type = heartbeat, .term = Term(2), .commit = kFirstIndex + 1});
  EXPECT_FALSE(considers_a_candidate());
  receive({.type = heartbeat, .term = Term(2)});
  EXPECT_FALSE(considers_a_candidate());
  receive({.type = app,
           .term = Term(2),
           .log_term = Term(1),
           .index = kFirstIndex,
           .entries = {raft::Entry{.term = Term(1), .index = kFirstIndex + 1},
                       raft::Entry{.term = Term(2), .index = kFirstIndex + 2}}});
  receive({.type = heartbeat, .term = Term(2), .commit = kFirstIndex + 2});
  EXPECT_TRUE(considers_a_candidate());
}

TEST_F(GuardedNodeTest, TellsAStaleLeaderItsTermAtEachHeartbeat) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)}, /*check_quorum=*/true);
  node.campaign();
  finish_write(node);
  for (int i = 0; i < 2; ++i) {
    node.step_from_peer(
        {.type = raft::MessageType::heartbeat, .to = MemberId(1), .from = MemberId(2), .term = Term(1)});
    const std::vector<raft::Message> messages = node.ready().messages;
    ASSERT_EQ(messages.size(), 1u);
    EXPECT_EQ(std::ranges::count(messages[0].responses, raft::MessageType::app_resp, &raft::Message::type), 1);
  }
}

TEST_F(GuardedNodeTest, TellsItsTermToACandidateThatItDoesNotKnow) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  node.campaign();
  finish_write(node);
  node.step_from_peer({.type = raft::MessageType::vote, .to = MemberId(1), .from = MemberId(4), .term = Term(1)});
  std::vector<Term> told;
  for (const raft::Message& message : node.ready().messages)
    for (const raft::Message& response : message.responses)
      if (response.reject && response.to == MemberId(4)) told.push_back(response.term);
  EXPECT_EQ(told, std::vector{node.term()});
}

TEST_F(GuardedNodeTest, ARestoredMemberAbstainsOnlyWhileTheFormerLeaderRuns) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  node.step_from_peer({.type = raft::MessageType::heartbeat,
                       .to = MemberId(1),
                       .from = MemberId(2),
                       .term = Term(9),
                       .commit = Index(99)});
  EXPECT_EQ(node.fence(), Fence::lost_entries);
  for (int i = 0; i < 40; ++i) node.tick();
  EXPECT_FALSE(node.rollback_guard().abstains());
}

TEST_F(GuardedNodeTest, ARunningMemberBelievesOnlyLastingEvidenceOfLostEntries) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto receive_heartbeats = [&](int ticks, Index commit) {
    for (int i = 0; i < ticks; ++i) {
      node.tick();
      for (int repeated = 0; repeated < 50; ++repeated)
        node.step_from_peer({.type = raft::MessageType::heartbeat,
                             .to = MemberId(1),
                             .from = MemberId(2),
                             .term = Term(9),
                             .commit = commit});
    }
  };
  receive_heartbeats(1, kFirstIndex);
  receive_heartbeats(5, kFirstIndex + 1);
  EXPECT_EQ(node.fence(), Fence::none);
  receive_heartbeats(15, kFirstIndex + 1);
  EXPECT_EQ(node.fence(), Fence::lost_entries);
  EXPECT_FALSE(node.has_leader() || node.rollback_guard().needs_replacement());
  receive_heartbeats(40, kFirstIndex + 1);
  EXPECT_TRUE(node.rollback_guard().needs_replacement());
}

TEST_F(GuardedNodeTest, FollowsNoLeaderThatLacksCommittedEntries) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto follows = [&](Term leader, Term entry) {
    node.step_from_peer({.type = raft::MessageType::app,
                         .to = MemberId(1),
                         .from = MemberId(2),
                         .term = leader,
                         .log_term = Term(1),
                         .index = kFirstIndex,
                         .commit = kFirstIndex + 1,
                         .entries = {raft::Entry{.term = entry, .index = kFirstIndex + 1}}});
    node.step_from_peer({.type = raft::MessageType::heartbeat, .to = MemberId(1), .from = MemberId(2), .term = leader});
    EXPECT_EQ(node.fence(), node.has_leader() ? Fence::none : Fence::other_history);
    return node.has_leader();
  };
  EXPECT_TRUE(follows(Term(2), Term(2)));
  EXPECT_FALSE(follows(Term(3), Term(3)));
  EXPECT_FALSE(follows(Term(4), Term(3)));
  EXPECT_TRUE(follows(Term(5), Term(2)));
  EXPECT_FALSE(follows(Term(6), Term(3)));
  for (int i = 0; i < 40; ++i) node.tick();
  EXPECT_EQ(node.fence(), Fence::none) << "that leader is gone";
}

TEST_F(GuardedNodeTest, AVoteRequestHasOnlyTheCommitIndexOfItsOwnLog) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const auto commit_in_request = [&] {
    for (const raft::Message& order : node.ready().messages)
      for (const raft::Message& message : order.responses)
        if (is_vote_request(message)) return message.commit;
    return Index(UINT64_MAX);
  };
  node.campaign();
  EXPECT_EQ(commit_in_request(), kFirstIndex);
  node.campaign();
  node.step_from_peer({.type = raft::MessageType::app,
                       .to = MemberId(1),
                       .from = MemberId(2),
                       .term = Term(5),
                       .log_term = Term(1),
                       .index = kFirstIndex,
                       .commit = kFirstIndex + 1,
                       .entries = {raft::Entry{.term = Term(5), .index = kFirstIndex + 1}}});
  EXPECT_EQ(commit_in_request(), Index(0));
}

TEST_F(GuardedNodeTest, LearnsFromACandidateThatARemovalIsCommitted) {
  using enum raft::MessageType;
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3), MemberId(4)});
  const raft::Entry removal{.term = Term(2),
                            .index = kFirstIndex + 1,
                            .type = raft::EntryType::conf_change,
                            .data = SharedBytes(raft::encoded(
                                raft::ConfChange{.type = raft::ConfChangeType::remove_node, .node_id = MemberId(4)}))};
  node.step_from_peer({.type = app,
                       .to = MemberId(1),
                       .from = MemberId(3),
                       .term = Term(2),
                       .log_term = Term(1),
                       .index = kFirstIndex,
                       .entries = {removal}});
  node.campaign();
  const auto committed_after_request = [&](Term last) {
    node.step_from_peer({.type = pre_vote,
                         .to = MemberId(1),
                         .from = MemberId(2),
                         .term = Term(4),
                         .log_term = last,
                         .index = removal.index,
                         .commit = removal.index});
    return node.committed();
  };
  EXPECT_EQ(committed_after_request(Term(3)), kFirstIndex) << "the candidate has another entry there";
  EXPECT_EQ(committed_after_request(Term(2)), removal.index);
}

TEST_F(GuardedNodeTest, LeaderlessMemberCommitsWhatAPeerReportsAsCommitted) {
  GuardedNode node = make_node({MemberId(1), MemberId(2), MemberId(3)});
  const raft::EntryId entry{Term(2), kFirstIndex + 1};
  node.step_from_peer({.type = raft::MessageType::app,
                       .to = MemberId(1),
                       .from = MemberId(3),
                       .term = Term(2),
                       .log_term = Term(1),
                       .index = kFirstIndex,
                       .entries = {raft::Entry{.term = entry.term, .index = entry.index}}});
  EXPECT_FALSE(node.report_committed(entry, Term(2))) << "its leader decides";
  node.campaign();
  EXPECT_FALSE(node.report_committed({Term(3), entry.index}, Term(3))) << "the peer has another entry there";
  EXPECT_FALSE(node.report_committed({Term(0), entry.index + 1}, Term(3))) << "it is beyond the log";
  EXPECT_TRUE(node.report_committed(entry, Term(4)));
  EXPECT_EQ(node.term(), Term(4)) << "it must not follow a leader of term 3, which may lack the entry";
  EXPECT_EQ(node.committed(), entry.index);
}

}  // namespace
}  // namespace holdfast::consensus
