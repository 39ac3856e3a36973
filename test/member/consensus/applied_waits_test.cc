#include <vector>

#include "base/errors.h"
#include "consensus/read_index.h"
#include "gtest/gtest.h"
#include "test/manual_executor.h"

namespace holdfast::consensus {
namespace {

using std::chrono::milliseconds;

struct AppliedWaitsTest : ::testing::Test {
  void wait() {
    waits.wait(caller, [this](absl::Status status) { responses.push_back(std::move(status)); });
  }
  void run() {
    apply.run();
    caller.run();
  }
  void apply_to(uint64_t index) {
    raft_state.set_applied(Index(index));
    waits.on_applied(Index(index), Term(1));
    run();
  }

  ManualClock clock;
  ManualExecutor apply{clock}, caller{clock};
  PublishedRaftState raft_state;
  AppliedWaits waits{apply, raft_state};
  std::vector<absl::Status> responses;
};

TEST_F(AppliedWaitsTest, WaitsForWhatIsCommittedNow) {
  raft_state.set_committed(Index(5));
  wait();
  EXPECT_TRUE(responses.empty()) << "never inside the call";
  run();
  apply_to(4);
  EXPECT_TRUE(responses.empty());
  raft_state.set_committed(Index(9));
  wait();
  run();
  apply_to(5);
  ASSERT_EQ(responses.size(), 1u) << "what is committed later is not waited for";
  EXPECT_TRUE(responses[0].ok());
  apply_to(20);
  ASSERT_EQ(responses.size(), 2u);
  EXPECT_TRUE(responses[1].ok());
}

TEST_F(AppliedWaitsTest, NothingToWaitFor) {
  raft_state.set_committed(Index(5));
  raft_state.set_applied(Index(5));
  wait();
  run();
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_TRUE(responses[0].ok());
}

// FWD-02
TEST_F(AppliedWaitsTest, TimesOutAfterOneSecond) {
  raft_state.set_committed(Index(5));
  wait();
  run();
  clock.advance(milliseconds(500));
  wait();
  run();
  clock.advance(milliseconds(500));
  run();
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_TRUE(is(responses[0], EtcdError::timeout_wait_applied_index)) << responses[0];
  clock.advance(milliseconds(500));
  run();
  ASSERT_EQ(responses.size(), 2u);
  apply_to(5);
  EXPECT_EQ(responses.size(), 2u) << "each is answered once";
}

TEST_F(AppliedWaitsTest, StopRespondsToAll) {
  raft_state.set_committed(Index(5));
  wait();
  run();
  waits.stop();
  wait();
  run();
  ASSERT_EQ(responses.size(), 2u);
  for (const absl::Status& status : responses) EXPECT_TRUE(is(status, EtcdError::stopped)) << status;
}

}  // namespace
}  // namespace holdfast::consensus
