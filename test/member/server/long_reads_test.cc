// Tests the reader threads: the clients' turns and the budgets of reads.
#include "server/long_reads.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "server/single_flight.h"
#include "test/foundation/limits/fake_requester.h"
#include "test/manual_executor.h"
#include "test/storage/backend/test_world.h"

namespace holdfast::server {
namespace {

using testing::ElementsAre;

struct Read {
  struct {
    env::Executor* reply_on;
  } context;
  const limits::Requester& client;
  int steps;  // that it takes
};

class LongReadsTest : public testing::Test {
 protected:
  void start(const limits::FakeRequester& client, int steps) {
    auto read = std::make_unique<Read>(Read{{&io_}, client, steps});
    reads_.execute(
        std::move(read),
        [this](Read& read, limits::StopToken& stop) {
          ++attempts_;
          for (int i = 0; i < read.steps; ++i)
            if (stop.step()) return false;
          return true;
        },
        [this](Read& read, bool complete) {
          responses_.push_back(std::string(read.client.address()) + (complete ? "" : " cancelled"));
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
  std::vector<std::string> responses_;
  int attempts_ = 0;
};

TEST_F(LongReadsTest, ShortReadsStayOnTheIoThread) {
  const limits::FakeRequester client{"10.0.0.1", 1};
  start(client, 10);
  EXPECT_THAT(responses_, ElementsAre("10.0.0.1:1"));
}

// The first reader thread always has time for a read of medium length.
TEST_F(LongReadsTest, LongestReadsLeaveOneThreadFree) {
  const limits::FakeRequester greedy{"10.0.0.1", 1}, modest{"10.0.0.2", 1};
  for (int i = 0; i < 3; ++i) start(greedy, 10 * Thresholds().medium_read_steps);
  for (int i = 0; i < 10; ++i) run(first_);  // finds out how long they take
  EXPECT_THAT(responses_, ElementsAre());
  start(modest, 2 * Thresholds().short_read_steps);
  run(first_);
  EXPECT_THAT(responses_, ElementsAre("10.0.0.2:1"));
  for (int i = 0; i < 10; ++i) run(second_);
  EXPECT_THAT(responses_, ElementsAre("10.0.0.2:1", "10.0.0.1:1", "10.0.0.1:1", "10.0.0.1:1"));
}

TEST_F(LongReadsTest, ManyReadsFromOneConnectionMoveOffTheIoThread) {
  const limits::FakeRequester greedy{"10.0.0.1", 1}, modest{"10.0.0.1", 2};
  for (int i = 0; i < 100; ++i) start(greedy, 2 * Thresholds().short_read_steps);
  EXPECT_EQ(attempts_, 5);
  start(modest, 10);
  EXPECT_THAT(responses_, ElementsAre("10.0.0.1:2"));
}

TEST_F(LongReadsTest, ReadsEndWhenTheirClientHasGone) {  // KV-15
  limits::FakeRequester client{"10.0.0.1", 1};
  start(client, 10 * Thresholds().medium_read_steps);
  client.leave();
  run(first_);
  EXPECT_THAT(responses_, ElementsAre("10.0.0.1:1 cancelled"));
}

}  // namespace
}  // namespace holdfast::server
