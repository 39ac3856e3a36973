// Tests the coroutines of the control plane: results, cancellation, and the simulator's exceptions.
#include "env/async.h"

#include <gtest/gtest.h>

#include <stdexcept>
#include <string>

#include "absl/cleanup/cleanup.h"
#include "test/manual_executor.h"

namespace holdfast::env {
namespace {

using namespace std::chrono_literals;

struct Workflows : testing::Test {
  Async<int> request() {
    const absl::Cleanup note = [this] { events += "left "; };
    const int value = co_await call<int>([this](const auto& done) { respond = done; });
    if (value < 0) throw std::runtime_error("killed");
    co_return value;
  }
  Async<> add_two_responses() {
    const int first = co_await request();
    const int second = co_await request();
    events += std::to_string(first + second);
  }
  void respond_with(int value) { std::exchange(respond, nullptr)(value); }

  ManualClock clock;
  ManualExecutor executor{clock}, other{clock};
  std::function<void(int)> respond;
  std::string events;
  Workflow workflow;
};

TEST_F(Workflows, ResumeInsideTheCallbackAndCanRunAgain) {
  for (int run = 0; run < 2; ++run) {
    workflow.start(add_two_responses());
    respond_with(1);
    EXPECT_TRUE(workflow.is_running());
    respond_with(2);
    EXPECT_FALSE(workflow.is_running());
    EXPECT_EQ(std::exchange(events, ""), "left left 3");
  }
}

TEST_F(Workflows, StopDestroysAllFramesAndDropsALateResponse) {
  workflow.start(add_two_responses());
  workflow.stop();
  EXPECT_EQ(events, "left ");
  respond_with(1);
  workflow.start(add_two_responses());
  EXPECT_FALSE(workflow.is_running());
  EXPECT_EQ(respond, nullptr);
  EXPECT_EQ(events, "left ");
}

TEST_F(Workflows, AnExceptionReachesTheExecutorAndResumesNoCaller) {
  workflow.start(add_two_responses());
  EXPECT_THROW(respond_with(-1), std::runtime_error);
  EXPECT_EQ(respond, nullptr);
  EXPECT_EQ(events, "left ");
}

TEST_F(Workflows, ACallbackMayRunInsideTheCall) {
  workflow.start([](std::string* out) -> Async<> {
    *out = *co_await call<std::unique_ptr<std::string>>(
        [](const auto& done) { done(std::make_unique<std::string>("now")); });
  }(&events));
  EXPECT_FALSE(workflow.is_running());
  EXPECT_EQ(events, "now");
}

TEST_F(Workflows, ContinueOnTheirOwnExecutor) {
  workflow.start([](Workflows* test) -> Async<> {
    co_await delay(test->executor, 1s);
    co_await run_on(test->other, test->executor, [test] { test->events += "other "; });
    test->events += test->executor.running_here() ? "own" : "wrong";
  }(this));
  executor.run(), other.run();
  EXPECT_EQ(events, "");
  clock.advance(1s);
  executor.run(), other.run();
  EXPECT_EQ(events, "other ");
  executor.run();
  EXPECT_EQ(events, "other own");
}

}  // namespace
}  // namespace holdfast::env
