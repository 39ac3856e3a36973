#include "net/timer_heap.h"

#include <gtest/gtest.h>

#include <set>

namespace holdfast::net {
namespace {

TEST(TimerHeap, AnOldIdCancelsNothingAfterTheLastGeneration) {
  constexpr uint32_t kGenerations = 4;
  TimerHeap timers(kGenerations);
  std::set<env::TimerId> fired;
  for (uint32_t i = 0; i < 3 * kGenerations; ++i) {
    const env::TimerId id = timers.add({}, [] {});
    for (const env::TimerId old : fired) timers.remove(old);
    ASSERT_FALSE(timers.empty());
    timers.pop()();
    EXPECT_TRUE(fired.insert(id).second);
  }
}

}  // namespace
}  // namespace holdfast::net
