// Tests the bound on abandoned requests (docs/decisions/0114).
#include <deque>

#include "gtest/gtest.h"
#include "limits/memory_budget.h"

namespace holdfast::limits {
namespace {

TEST(AbandonedCharge, ThrottlesOnlyItsHostAndSize) {
  constexpr size_t kLarge = 1 << 20, kSmall = 100;
  env::NullMetrics metrics;
  MemoryBudget budget({.total = {64 << 20}}, metrics, "client");
  const HostId careless("10.0.0.1"), other("10.0.0.2");
  std::deque<AbandonedCharge> charges;
  while (charges.size() < 100 && budget.admits(careless, kLarge)) charges.emplace_back(budget, careless, kLarge);
  EXPECT_EQ(charges.size(), 8u);
  EXPECT_GT(budget.held(), 16 << 20);
  EXPECT_TRUE(budget.admits(careless, kSmall));
  charges.emplace_back(budget, other, kLarge);
  EXPECT_TRUE(budget.admits(other, kLarge));

  for (int i = 0; i < 24; ++i) charges.emplace_back(budget, HostId("10.0.1." + std::to_string(i)), kLarge);
  EXPECT_FALSE(budget.admits(HostId("10.0.0.3"), kLarge)) << "many hosts must not exceed the budget together";
  charges.clear();
  EXPECT_EQ(budget.held(), 0);
  EXPECT_TRUE(budget.admits(careless, kLarge));
}

}  // namespace
}  // namespace holdfast::limits
