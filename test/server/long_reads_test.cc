// Tests the reader threads: the clients' turns and the budgets of reads.
#include "server/long_reads.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "server/client_limits.h"
#include "test/backend/test_world.h"
#include "test/manual_executor.h"

namespace holdfast::server {
namespace {

using testing::ElementsAre;

// A client with a fixed address, which may leave.
struct TestClient {
  std::string address;
  bool gone = false;
  api::Requester get() const {
    static constexpr api::Requester::Methods kMethods = {
        [](const void* whom) { return static_cast<const TestClient*>(whom)->gone; },
        [](const void* whom) -> std::string_view { return static_cast<const TestClient*>(whom)->address; }};
    return {&kMethods, this};
  }
};

TEST(FairQueue, HostsAndThenConnectionsTakeTurns) {
  FairQueue queue;
  std::vector<std::string> order;
  for (const char* address : {"a:1", "a:1", "a:1", "a:2", "a:3", "b:1", "b:1"})
    queue.push(address, [&order, address] { order.emplace_back(address); });
  while (!queue.empty()) queue.pop()();
  EXPECT_THAT(order, ElementsAre("a:1", "b:1", "a:2", "b:1", "a:3", "a:1", "a:1"));
}

struct Read {
  struct {
    env::Executor* reply_on;
  } context;
  api::Requester client;
  int steps;  // that it takes
};

class LongReadsTest : public testing::Test {
 protected:
  void start(const TestClient& client, int steps) {
    auto read = std::make_unique<Read>(Read{{&io_}, client.get(), steps});
    reads_.execute(
        std::move(read),
        [this](Read& read, api::Cancelled cancelled) {
          ++attempts_;
          for (int i = 0; i < read.steps; ++i)
            if (cancelled.ask(cancelled.whom)) return false;
          return true;
        },
        [this](Read& read, bool complete) {
          answers_.push_back(std::string(read.client.address()) + (complete ? "" : " cancelled"));
        });
  }
  // Runs one task of a reader thread, and what it has posted to the I/O thread.
  void run(ManualExecutor& reader) {
    reader.run_one();
    while (io_.run_one()) {
    }
  }

  backend::TestWorld world_;
  ManualExecutor io_{world_.clock}, first_{world_.clock}, second_{world_.clock};
  LongReads reads_{{&first_, &second_}};
  std::vector<std::string> answers_;
  int attempts_ = 0;
};

TEST_F(LongReadsTest, ShortReadsStayOnTheIoThread) {
  const TestClient client{"a:1"};
  start(client, 10);
  EXPECT_THAT(answers_, ElementsAre("a:1"));
}

// The first reader thread always has time for a read of medium length.
TEST_F(LongReadsTest, LongestReadsLeaveOneThreadFree) {
  const TestClient greedy{"a:1"}, modest{"b:1"};
  for (int i = 0; i < 3; ++i) start(greedy, 10 * Thresholds().medium_read_steps);
  for (int i = 0; i < 10; ++i) run(first_);  // finds out how long they take
  EXPECT_THAT(answers_, ElementsAre());
  start(modest, 2 * Thresholds().short_read_steps);
  run(first_);
  EXPECT_THAT(answers_, ElementsAre("b:1"));
  for (int i = 0; i < 10; ++i) run(second_);
  EXPECT_THAT(answers_, ElementsAre("b:1", "a:1", "a:1", "a:1"));
}

TEST_F(LongReadsTest, ManyReadsFromOneConnectionMoveOffTheIoThread) {
  const TestClient greedy{"a:1"}, modest{"a:2"};
  for (int i = 0; i < 100; ++i) start(greedy, 2 * Thresholds().short_read_steps);
  EXPECT_EQ(attempts_, 5);
  start(modest, 10);
  EXPECT_THAT(answers_, ElementsAre("a:2"));
}

TEST_F(LongReadsTest, ReadsEndWhenTheirClientHasGone) {  // KV-15
  TestClient client{"a:1"};
  start(client, 10 * Thresholds().medium_read_steps);
  client.gone = true;
  run(first_);
  EXPECT_THAT(answers_, ElementsAre("a:1 cancelled"));
}

TEST(ClientLimits, PerConnectionHostAndAll) {
  ClientLimits limits({.connection = 1, .host = 2, .all = 3});
  auto first = limits.take("a:1");
  ASSERT_TRUE(first.has_value());
  EXPECT_FALSE(limits.take("a:1").has_value());
  const auto second = limits.take("a:2");
  ASSERT_TRUE(second.has_value());
  EXPECT_FALSE(limits.take("a:3").has_value());
  const auto third = limits.take("b:1");
  ASSERT_TRUE(third.has_value());
  EXPECT_FALSE(limits.take("c:1").has_value());
  first.reset();
  EXPECT_TRUE(limits.take("a:1").has_value());
}

}  // namespace
}  // namespace holdfast::server
