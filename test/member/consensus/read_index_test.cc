#include "consensus/read_index.h"

#include "base/errors.h"
#include "base/wire.h"
#include "gtest/gtest.h"
#include "test/foundation/limits/fake_requester.h"
#include "test/manual_executor.h"

namespace holdfast::consensus {
namespace {

class FakeRaft : public ReadIndexRequester {
 public:
  void request_read_index(uint64_t id) override { ids.push_back(id); }
  std::vector<uint64_t> ids;
};

class ReadIndexTest : public testing::Test {
 protected:
  void read(int* responded) {
    reads_.add({&executor_, [responded, this](absl::Status status) {
                  ++*responded;
                  last_ = status;
                }});
  }
  static raft::ReadState state(uint64_t id, uint64_t index) {
    std::string context;
    wire::append_be64(context, id);
    return {Index(index), SharedBytes(context)};
  }
  ManualClock clock_;
  ManualExecutor executor_{clock_};
  RequestIdGenerator ids_{MemberId(1), 0};
  PublishedRaftState raft_state_;
  FakeRaft raft_;
  NullLogger log_;
  env::NullMetrics metrics_;
  absl::Status last_;
  ReadIndex reads_{executor_, ids_, raft_state_, raft_, log_, metrics_, {.request_timeout = std::chrono::seconds(7)}};
};

// RD-01
TEST_F(ReadIndexTest, WaitingReadersShareARoundAndLateReadersUseTheNext) {
  raft_state_.set_applied(Index(10));
  int first = 0, second = 0;
  read(&first);
  read(&first);
  executor_.run();
  ASSERT_EQ(raft_.ids.size(), 1u);
  read(&second);
  executor_.run();
  EXPECT_EQ(raft_.ids.size(), 1u) << "a round is under way";
  reads_.on_read_states({state(raft_.ids[0], 10)});
  executor_.run();
  EXPECT_EQ(first, 2);
  EXPECT_EQ(second, 0);
  ASSERT_EQ(raft_.ids.size(), 2u);
  reads_.on_read_states({state(raft_.ids[1], 10)});
  executor_.run();
  EXPECT_EQ(second, 1);
}

// LEA-07
TEST_F(ReadIndexTest, AQuorumConfirmsTheTimeOfTheRequestWithoutWaitingForApply) {
  int reads = 0, confirmations = 0;
  const env::Instant asked = clock_.now();
  read(&reads);
  reads_.add({.reply_on = &executor_,
              .done = [&](const absl::Status& s) { confirmations += s.ok(); },
              .waits_for_apply = false});
  executor_.run();
  clock_.advance(std::chrono::milliseconds(400));
  reads_.on_read_states({state(raft_.ids[0], 10)});
  executor_.run();
  EXPECT_EQ(confirmations, 1);
  EXPECT_EQ(reads, 0);
  EXPECT_EQ(raft_state_.confirmed_at(), asked);
}

TEST_F(ReadIndexTest, AbandonedReadersLeaveEveryStage) {
  limits::FakeRequester client;
  int patient = 0, cancelled = 0, expired = 0;
  const auto add_three = [&] {
    read(&patient);
    reads_.add({.reply_on = &executor_,
                .done = [&](const absl::Status& s) { cancelled += is(s, EtcdError::canceled); },
                .client = &client});
    reads_.add({&executor_, [&](const absl::Status& s) { expired += is(s, EtcdError::timeout); }, clock_.now()});
    executor_.run();
  };
  add_three();
  reads_.on_read_states({state(raft_.ids[0], 6)});  // confirmed, but not applied
  add_three();                                      // in a round
  add_three();                                      // waiting for the next round
  client.leave();
  reads_.drop_abandoned();
  executor_.run();
  EXPECT_EQ(std::tuple(patient, cancelled, expired), std::tuple(0, 3, 3));
  raft_state_.set_applied(Index(6));
  reads_.on_applied();
  for (const size_t round : {1, 2}) reads_.on_read_states({state(raft_.ids.at(round), 6)});
  executor_.run();
  EXPECT_EQ(patient, 3);
}

// RD-06, PUT-19
TEST_F(ReadIndexTest, WaitsUntilTheIndexIsApplied) {
  raft_state_.set_applied(Index(4));
  int responded = 0;
  read(&responded);
  executor_.run();
  reads_.on_read_states({state(raft_.ids[0], 6)});
  executor_.run();
  EXPECT_EQ(responded, 0);
  raft_state_.set_applied(Index(5));
  reads_.on_applied();
  executor_.run();
  EXPECT_EQ(responded, 0);
  raft_state_.set_applied(Index(6));
  reads_.on_applied();
  executor_.run();
  EXPECT_EQ(responded, 1);
  EXPECT_TRUE(last_.ok());
}

// RD-02, RD-03
TEST_F(ReadIndexTest, RetriesWithNewIdAndAcceptsAnyIdOfTheRound) {
  int responded = 0;
  read(&responded);
  executor_.run();
  clock_.advance(std::chrono::milliseconds(500));
  executor_.run();
  ASSERT_EQ(raft_.ids.size(), 2u);
  EXPECT_NE(raft_.ids[0], raft_.ids[1]);
  reads_.on_read_states({state(12345, 0)});
  executor_.run();
  EXPECT_EQ(responded, 0) << "an id of no round";
  reads_.on_read_states({state(raft_.ids[0], 0)});
  executor_.run();
  EXPECT_EQ(responded, 1);
  int next = 0;
  read(&next);
  executor_.run();
  reads_.on_read_states({state(raft_.ids[1], 0)});
  executor_.run();
  EXPECT_EQ(next, 0) << "an answer to the round before must not confirm this one";
}

// RD-04, TRP-48
TEST_F(ReadIndexTest, LeaderChangeFailsTheRound) {
  int responded = 0;
  read(&responded);
  executor_.run();
  reads_.on_leader_change();
  reads_.on_read_states({state(raft_.ids[0], 0)});
  executor_.run();
  EXPECT_EQ(responded, 1);
  EXPECT_TRUE(is(last_, EtcdError::leader_changed));
}

TEST_F(ReadIndexTest, FirstCommitInTermRetriesImmediately) {
  int responded = 0;
  read(&responded);
  executor_.run();
  reads_.on_first_commit_in_term();
  EXPECT_EQ(raft_.ids.size(), 2u);
}

// RD-05
TEST_F(ReadIndexTest, GivesUpAfterTheRequestTimeout) {
  int responded = 0;
  read(&responded);
  executor_.run();
  for (int i = 0; i < 14; ++i) {
    clock_.advance(std::chrono::milliseconds(500));
    executor_.run();
  }
  EXPECT_EQ(responded, 1);
  EXPECT_TRUE(is(last_, EtcdError::timeout));
  EXPECT_EQ(executor_.timers(), 0u);
}

// Each reader of a round gets its response on its own executor, in order of arrival.
TEST_F(ReadIndexTest, RepliesOnTheCallersExecutor) {
  ManualExecutor other{clock_};
  std::string order;
  const auto ask = [&](env::Executor& executor, char name) {
    reads_.add({&executor, [&order, name](absl::Status) { order += name; }});
  };
  ask(executor_, 'a');
  ask(other, 'x');
  ask(executor_, 'b');
  ask(other, 'y');
  executor_.run();
  ASSERT_EQ(raft_.ids.size(), 1u);
  reads_.on_read_states({state(raft_.ids[0], 0)});
  executor_.run();
  EXPECT_EQ(order, "ab");
  other.run();
  EXPECT_EQ(order, "abxy");
}

TEST_F(ReadIndexTest, CloseFailsAllReaders) {
  int a = 0, b = 0, c = 0;
  read(&a);
  executor_.run();
  read(&b);
  reads_.close(error(EtcdError::stopped));
  read(&c);
  executor_.run();
  EXPECT_EQ(a + b + c, 3);
  EXPECT_TRUE(is(last_, EtcdError::stopped));
}

// Three rounds with one reader each are under way, on a network where a round takes 16 ms.
class OverlappingRoundsTest : public ReadIndexTest {
 protected:
  void SetUp() override {
    int first = 0;
    read(&first);
    executor_.run();
    clock_.advance(std::chrono::milliseconds(16));
    confirm(0);
    raft_.ids.clear();
    for (int& responded : responded_) {
      read(&responded);
      executor_.run();
      if (&responded != &responded_[0]) clock_.advance(std::chrono::milliseconds(1));
      executor_.run();
    }
    ASSERT_EQ(raft_.ids.size(), 3u);
  }
  void confirm(size_t request) {
    reads_.on_read_states({state(raft_.ids.at(request), 0)});
    executor_.run();
  }
  std::vector<int> responded_ = {0, 0, 0};
};

TEST_F(OverlappingRoundsTest, AResponseConfirmsEarlierRoundsButNoLaterOne) {
  confirm(1);
  confirm(0);
  EXPECT_EQ(responded_, (std::vector{1, 1, 0}));
}

// RD-04
TEST_F(OverlappingRoundsTest, LaterRoundsAskTheNewLeader) {
  reads_.on_leader_change();
  confirm(2);
  EXPECT_EQ(responded_, (std::vector{1, 0, 0}));
  EXPECT_TRUE(is(last_, EtcdError::leader_changed));
  confirm(3);
  EXPECT_EQ(responded_, (std::vector{1, 1, 1}));
  EXPECT_TRUE(last_.ok());
}

}  // namespace
}  // namespace holdfast::consensus
