#include "consensus/raft_owner.h"

#include <algorithm>
#include <utility>

#include "api/raft_request.h"
#include "base/errors.h"
#include "base/random.h"
#include "consensus/apply_lag.h"
#include "consensus/member_dependencies.h"
#include "gtest/gtest.h"
#include "raft/raftpb.h"
#include "test/manual_executor.h"

namespace holdfast::consensus {
namespace {

constexpr Index kBootstrapIndex{3};  // this cluster is bootstrapped from a snapshot
constexpr uint64_t kCatchUp = 30, kEvery = 100, kCatchUpBytes = 1'000'000;

raft::Snapshot bootstrap_snapshot(std::vector<MemberId> voters) {
  raft::Snapshot bootstrapped;
  bootstrapped.metadata = {{.voters = std::move(voters)}, kBootstrapIndex, Term(1)};
  return bootstrapped;
}

// The owner of a member's raft node, with a disk and an apply thread that take no time.
class OwnerTest : public testing::Test, public AppendSink, public ApplySink, public SnapshotSink, public NoPeers {
 protected:
  void start(std::vector<MemberId> voters) {
    ASSERT_TRUE(storage_.apply_snapshot(bootstrap_snapshot(std::move(voters))));
    make_owner();
    owner_->start();
  }
  void make_owner() {
    RaftOwner::Options options{.config = {},
                               .heartbeat_interval = std::chrono::milliseconds(100),
                               .retention = {Index(kCatchUp), kEvery, kCatchUpBytes}};
    options.config.id = MemberId(1);
    options.config.applied = kBootstrapIndex;
    owner_ = std::make_unique<RaftOwner>(RaftOwner::Parts{.executor = executor_,
                                                          .log_executor = executor_,
                                                          .storage = storage_,
                                                          .raft_log = raft_log_,
                                                          .log = log_,
                                                          .metrics = metrics_,
                                                          .raft_state = raft_state_,
                                                          .waits = waits_,
                                                          .ids = ids_,
                                                          .peers = *this},
                                         options);
    reads_ = std::make_unique<ReadIndex>(executor_, ids_, raft_state_, *owner_, log_, metrics_, ReadIndex::Options{});
    owner_->connect(*this, *this, *this, *reads_);
  }
  void append(raft::Message order) override {
    for (const raft::Message& response : order.responses)
      if (response.to != MemberId(1)) sent_.push_back(response);
    executor_.post([this, order = std::move(order)]() mutable { owner_->on_append_done(std::move(order)); });
  }
  void apply(raft::Message order) override {
    executor_.post([this, order = std::move(order)]() mutable { owner_->on_apply_done(std::move(order.responses)); });
  }
  void install(std::shared_ptr<const raft::Snapshot>) override {}
  void request(raft::Message) override {}
  void send(std::vector<raft::Message> messages) override {
    sent_.insert(sent_.end(), messages.begin(), messages.end());
  }

  ManualClock clock_;
  ManualExecutor executor_{clock_};
  raft::MemoryStorage storage_;
  NullLogger log_;
  RaftLog raft_log_{log_};
  env::NullMetrics metrics_;
  RequestMetrics request_metrics_{metrics_};
  PublishedRaftState raft_state_;
  WaitTable waits_{clock_, request_metrics_};
  RequestIdGenerator ids_{MemberId(1), 0};
  std::vector<raft::Message> sent_;  // to other members
  std::unique_ptr<RaftOwner> owner_;
  std::unique_ptr<ReadIndex> reads_;
};

// An only voter.
class RaftOwnerTest : public OwnerTest {
 protected:
  void SetUp() override {
    start({MemberId(1)});
    owner_->campaign();
    executor_.run();
    ASSERT_TRUE(raft_state_.is_leader());
  }
  // Until the entry with this index is applied.
  void apply_up_to(uint64_t index, size_t bytes = 10) {
    while (owner_->node().applied() < Index(index)) {
      owner_->post_proposal(ids_.next(), SharedBytes(std::string(bytes, 'x')));
      executor_.run();
    }
    ASSERT_EQ(owner_->node().applied(), Index(index));
  }
};

TEST_F(RaftOwnerTest, ASoleVoterStopsLeadingWhileAnotherLeaderExists) {
  const auto leads_after = [&](int heartbeats, int silent_ticks) {
    for (int i = 0; i < heartbeats; ++i)
      owner_->post_message(
          {.type = raft::MessageType::heartbeat, .to = MemberId(1), .from = MemberId(7), .term = Term(2)});
    executor_.run();
    for (int i = 0; i < silent_ticks; ++i) {
      owner_->advance_ticks(1);
      executor_.run();
    }
    return raft_state_.is_leader();
  };
  owner_->apply_conf_change({.type = raft::ConfChangeType::add_learner_node, .node_id = MemberId(2)},
                            kBootstrapIndex + 1);
  owner_->set_sole_voter_check(GuardedNode::SoleVoterCheck::unchecked);
  EXPECT_FALSE(leads_after(0, 100));
  owner_->set_sole_voter_check(GuardedNode::SoleVoterCheck::may_lead);
  EXPECT_TRUE(leads_after(0, 100));
  EXPECT_TRUE(leads_after(1, 0));
  EXPECT_FALSE(leads_after(2, 25));
  EXPECT_TRUE(leads_after(0, 100));
  EXPECT_TRUE(leads_after(1000, 100)) << "a short burst";
  for (const uint64_t id : {2, 2, 7, 8}) owner_->report_unknown_peer(MemberId(id), /*leads=*/false);
  EXPECT_TRUE(leads_after(0, 0));
  owner_->report_unknown_peer(MemberId(7), /*leads=*/false);
  EXPECT_FALSE(leads_after(0, 0));
  for (int i = 0; i < 40; ++i) EXPECT_FALSE(leads_after(1, 1));
  EXPECT_FALSE(leads_after(0, 1000));

  const Term term = owner_->node().term();
  owner_->post_message({.type = raft::MessageType::vote, .to = MemberId(1), .from = MemberId(7), .term = term + 1});
  executor_.run();
  EXPECT_EQ(owner_->node().term(), term) << "it may have forgotten entries, and must not vote";
}

TEST_F(RaftOwnerTest, DropsAForwardedRemovalThatIsConcurrentWithAnotherChange) {
  const Index before = storage_.last_index();
  for (const uint64_t id : {2, 3}) {
    const raft::ConfChange change{.type = raft::ConfChangeType::remove_node, .node_id = MemberId(id)};
    owner_->post_message(
        {.type = raft::MessageType::prop,
         .to = MemberId(1),
         .from = MemberId(9),
         .entries = {raft::Entry{.type = raft::EntryType::conf_change, .data = SharedBytes(raft::encoded(change))},
                     raft::Entry{}}});
  }
  executor_.run();
  EXPECT_EQ(storage_.last_index(), before + 3);
}

TEST_F(OwnerTest, ALostConfChangeIsNotRepeated) {
  start({MemberId(1), MemberId(2), MemberId(3)});
  owner_->post_message({.type = raft::MessageType::heartbeat, .to = MemberId(1), .from = MemberId(2), .term = Term(2)});
  executor_.run();
  raft::ConfChange change{.type = raft::ConfChangeType::remove_node, .node_id = MemberId(3)};
  change.id = ids_.next();
  absl::Status status;
  waits_.add(change.id, {&executor_, executor_.now(), executor_.now() + std::chrono::seconds(1), {}, [&](auto result) {
                           status = result->status;
                         }});
  owner_->post_conf_change(change);
  executor_.run();
  owner_->repeat_lost_proposals(Term(3));
  executor_.run();
  EXPECT_EQ(std::ranges::count(sent_, raft::MessageType::prop, &raft::Message::type), 1);
  EXPECT_EQ(status, error(EtcdError::timeout_due_to_leader_fail));
}

// PUT-02
TEST(ApplyLag, IsOverloadOnlyIfItLastsOrIsHuge) {
  ApplyLag lag;
  const auto is_overload = [&](uint64_t committed, uint64_t applied, int milliseconds) {
    return lag.is_overload(Index(committed), Index(applied), 100,
                           env::Instant() + std::chrono::milliseconds(milliseconds));
  };
  EXPECT_FALSE(is_overload(500, 0, 0));
  EXPECT_FALSE(is_overload(1000, 500, 900));
  EXPECT_FALSE(is_overload(1500, 900, 1800));
  EXPECT_TRUE(is_overload(1500, 950, 1900));
  EXPECT_FALSE(is_overload(1500, 1400, 5000));
  EXPECT_TRUE(is_overload(9000, 1500, 5000));
}

// Returns a message whose numbers are near those of the node, or extreme.
raft::Message forged_message(Random& random, const raft::RawNode& node) {
  const auto near = [&](uint64_t value) -> uint64_t {
    if (random.chance(1, 20)) return random.chance(1, 2) ? 0 : UINT64_MAX;
    return random.chance(2, 3) ? value : value + random.below(5) - 2;
  };
  const raft::EntryId last = node.raft().log().last_id();
  raft::Message m{.type = static_cast<raft::MessageType>(random.below(24)),
                  .reject = random.chance(1, 4),
                  .to = MemberId(1),
                  .from = MemberId(near(2)),
                  .term = Term(near(node.term().value)),
                  .log_term = Term(near(last.term.value)),
                  .index = Index(near(last.index.value)),
                  .commit = Index(near(node.committed().value)),
                  .reject_hint = Index(near(last.index.value))};
  if (random.chance(1, 2))
    m.entries = {raft::Entry{.term = Term(near(m.term.value)), .index = Index(near(m.index.value + 1))}};
  if (m.type == raft::MessageType::snap) {
    raft::Snapshot snapshot;
    snapshot.metadata = {
        {.voters = {MemberId(1), MemberId(near(2))}, .learners = {MemberId(near(3))}}, m.index, m.log_term};
    m.snapshot = std::make_shared<raft::Snapshot>(snapshot);
  }
  return m;
}

TEST_F(OwnerTest, ForgedMessagesDoNotEndTheProcess) {
  start({MemberId(1), MemberId(2), MemberId(3)});
  Random random(1);
  int as_leader = 0;
  for (int i = 0; i < 50'000; ++i) {
    owner_->post_message(forged_message(random, owner_->node()));
    if (random.chance(1, 2)) executor_.run();
    if (random.chance(1, 3)) owner_->advance_ticks(owner_->rollback_guard().abstains() ? 40 : 1);
    as_leader += raft_state_.is_leader();
    sent_.clear();
  }
  EXPECT_GT(as_leader, 500);
  EXPECT_GT(owner_->node().committed(), Index(100));
}

TEST_F(OwnerTest, OnlyALeaderKnowsHowFarItsFollowersAre) {
  start({MemberId(1)});
  absl::Status status;
  const auto ask = [&](MemberId id) {
    owner_->query_match_index(id, executor_,
                              [&](absl::StatusOr<RaftControl::Match> match) { status = match.status(); });
    executor_.run();
    return status;
  };
  EXPECT_EQ(ask(MemberId(1)), error(EtcdError::not_leader));
  owner_->campaign();
  executor_.run();
  EXPECT_EQ(ask(MemberId(1)), absl::OkStatus());
  EXPECT_EQ(ask(MemberId(2)), error(EtcdError::member_not_found));
}

TEST_F(OwnerTest, ProposalsWaitForALeaderTransferOrFailAtOnce) {
  start({MemberId(1)});
  std::optional<absl::Status> status;
  const auto propose = [&](bool only_as_leader) {
    status.reset();
    const uint64_t id = ids_.next();
    waits_.add(id, {&executor_, clock_.now(), kNoDeadline, api::Command::put,
                    [&](std::unique_ptr<apply::Result> result) { status = result->status; }});
    owner_->post_proposal(id, SharedBytes("x"), only_as_leader);
    executor_.run();
  };
  propose(true);
  EXPECT_EQ(status, error(EtcdError::not_leader));
  owner_->campaign();
  executor_.run();
  owner_->apply_conf_change({.node_id = MemberId(2)}, owner_->node().applied());
  owner_->begin_transfer(MemberId(2));
  const Index last = owner_->node().raft().log().last_id().index;
  propose(false);
  EXPECT_EQ(status, std::nullopt);
  EXPECT_EQ(owner_->node().raft().log().last_id().index, last);
}

TEST_F(RaftOwnerTest, KeepsFewerEntriesIfTheyAreLarge) {
  apply_up_to(25, kCatchUpBytes / 5);
  EXPECT_EQ(storage_.first_index(), Index(22));
}

// RAL-17
TEST_F(RaftOwnerTest, CompactsInStepsAndKeepsCatchUpEntries) {
  apply_up_to(99);
  EXPECT_EQ(storage_.first_index(), kBootstrapIndex + 1);
  apply_up_to(100);
  EXPECT_EQ(storage_.first_index(), Index(100 - kCatchUp + 1));
  EXPECT_EQ((*storage_.snapshot())->metadata.index, Index(100));
  apply_up_to(199);
  EXPECT_EQ(storage_.first_index(), Index(100 - kCatchUp + 1));
  apply_up_to(200);
  EXPECT_EQ(storage_.first_index(), Index(200 - kCatchUp + 1));
  EXPECT_EQ((*storage_.snapshot())->metadata.conf_state.voters, std::vector{MemberId(1)});
}

// Raft itself drops the second one.
TEST_F(RaftOwnerTest, ConfChangesWaitForTheLastOneToBeApplied) {
  const auto add_learner = [this](uint64_t id) {
    raft::ConfChange change;
    change.id = ids_.next();
    change.type = raft::ConfChangeType::add_learner_node;
    change.node_id = MemberId(id);
    return change;
  };
  const auto changes_in_log = [this] {
    const auto entries = storage_.entries(storage_.first_index(), storage_.last_index() + 1, UINT64_MAX);
    return std::count_if(entries->begin(), entries->end(),
                         [](const raft::Entry& e) { return e.type == raft::EntryType::conf_change; });
  };
  for (uint64_t id : {2, 3}) {
    raft::Message proposal;
    proposal.type = raft::MessageType::prop;
    proposal.from = MemberId(9);
    proposal.to = MemberId(1);
    proposal.entries = raft::Entries(std::vector<raft::Entry>{
        {.type = raft::EntryType::conf_change, .data = SharedBytes(raft::encoded(add_learner(id)))}});
    owner_->post_message(std::move(proposal));
  }
  executor_.run();
  EXPECT_EQ(changes_in_log(), 2);
  std::vector<raft::ConfChange> own = {add_learner(4), add_learner(5), add_learner(6)};
  absl::Status second;
  waits_.add(own[1].id, {&executor_, executor_.now(), executor_.now() + std::chrono::seconds(1), {}, [&](auto result) {
                           second = result->status;
                         }});
  for (const raft::ConfChange& change : own) owner_->post_conf_change(change);
  executor_.run();
  EXPECT_EQ(changes_in_log(), 3);
  EXPECT_EQ(second, error(EtcdError::leader_changed)) << "it must be checked again";
}

TEST_F(RaftOwnerTest, IgnoresHeartbeatFromItself) {
  raft::Message message;
  message.type = raft::MessageType::heartbeat;
  message.from = message.to = MemberId(1);
  message.term = Term(9);
  owner_->post_message(message);
  executor_.run();
  EXPECT_TRUE(raft_state_.is_leader());
  EXPECT_LT(owner_->node().term(), Term(9));
}

// The metrics port serves /readyz, and so requests a read index, before the peer transport is ready for the membership
// changes in the Raft log.
TEST_F(RaftOwnerTest, AppliesNothingBeforeItIsStarted) {
  apply_up_to(10);
  storage_.set_hard_state({.term = owner_->node().term(), .vote = MemberId(1), .commit = Index(10)});
  make_owner();  // a restart: the entries are committed, but not applied
  owner_->request_read_index(1);
  executor_.run();
  EXPECT_EQ(owner_->node().applied(), kBootstrapIndex);
  owner_->start();
  executor_.run();
  EXPECT_EQ(owner_->node().applied(), Index(10));
}

// A follower whose leader is an etcd 3.7.0 to 3.7.2: it appends proposals one by one, and sends the messages of each
// Ready in reverse order.
class FollowerOfReversingLeader : public OwnerTest {
 protected:
  void SetUp() override {
    ASSERT_TRUE(leaders_storage_.apply_snapshot(bootstrap_snapshot({MemberId(1), MemberId(2)})));
    leader_ = std::make_unique<raft::RawNode>(raft::Config{
        .id = MemberId(2), .storage = &leaders_storage_, .logger = &raft_log_, .applied = kBootstrapIndex});
    start({MemberId(1), MemberId(2)});
    ASSERT_EQ(leader_->campaign(), raft::StepResult::ok);
    exchange(1);
    ASSERT_EQ(leader_->state(), raft::StateType::leader);
  }
  void propose(int count) {
    for (int i = 0; i < count; ++i)
      ASSERT_EQ(leader_->propose(SharedBytes(std::string_view("x"))), raft::StepResult::ok);
  }
  // Until neither has anything more to say. The leader's messages come in batches of at most `batch`.
  void exchange(size_t batch) {
    while (leader_->has_ready()) {
      std::vector<raft::Message> messages = leaders_messages();
      std::reverse(messages.begin(), messages.end());
      for (size_t at = 0; at < messages.size(); at += batch) {
        const auto begin = messages.begin() + static_cast<ptrdiff_t>(at);
        const auto end = messages.size() - at > batch ? begin + static_cast<ptrdiff_t>(batch) : messages.end();
        owner_->post_messages({begin, end}, [] {});
        executor_.run();
      }
      for (raft::Message& reply : std::exchange(sent_, {})) {
        rejections_ += reply.type == raft::MessageType::app_resp && reply.reject ? 1 : 0;
        (void)leader_->step(std::move(reply));
      }
    }
  }
  std::vector<raft::Message> leaders_messages() {
    raft::Ready ready = leader_->ready();
    if (ready.hard_state) leaders_storage_.set_hard_state(*ready.hard_state);
    if (!ready.entries.empty()) leaders_storage_.append(ready.entries);
    leader_->advance();
    for (const raft::Message& message : ready.messages) {
      if (message.type != raft::MessageType::app) continue;
      ++appends_;
      entries_ += message.entries.size();
    }
    return std::move(ready.messages);
  }

  raft::MemoryStorage leaders_storage_;
  std::unique_ptr<raft::RawNode> leader_;
  // Sent by the leader.
  size_t appends_ = 0;
  size_t entries_ = 0;
  size_t rejections_ = 0;  // acknowledged by the follower
};

// RAFT-26: it takes part all the same, and costs the leader little more than its messages. `batch`: how many arrive
// together.
TEST_F(FollowerOfReversingLeader, KeepsUp) {
  for (const size_t batch : {1, 30, 1000}) {
    appends_ = entries_ = rejections_ = 0;
    const Index before = leader_->raft().log().last_index();
    propose(100);
    exchange(batch);
    EXPECT_EQ(owner_->node().raft().log().last_index(), before + 100);
    EXPECT_EQ(owner_->node().committed(), before + 100);
    EXPECT_EQ(leader_->committed(), before + 100);
    EXPECT_LE(appends_, 300) << batch;
    EXPECT_LE(entries_, 400) << batch;
    EXPECT_LT(rejections_, 100) << batch;
  }
}

}  // namespace
}  // namespace holdfast::consensus
