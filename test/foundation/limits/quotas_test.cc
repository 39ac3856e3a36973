// Tests that limits act only while something is short, and take from whoever holds most.
#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "limits/client_quota.h"
#include "limits/in_flight_limit.h"
#include "limits/limit_table.h"
#include "limits/memory_budget.h"
#include "test/foundation/limits/action_counter.h"

namespace holdfast::limits {
namespace {

constexpr size_t kMebibyte = 1 << 20;
using Tickets = std::vector<std::unique_ptr<ClientQuota::Ticket>>;

Tickets take_all(ClientQuota& quota, const std::string& host) {
  Tickets tickets;
  while (auto ticket = quota.take(HostId(host))) tickets.push_back(std::move(ticket));
  return tickets;
}

TEST(Limits, DefaultsFollowTheResources) {
  const Limits unset{{0}, {0}, {0}, {0}, {0}, {0}, {0}, {0}, {0}};
  const Limits small = with_defaults(unset, {.memory_bytes = 1024 * kMebibyte, .connections = 874});
  EXPECT_EQ(small.client_memory.value, 256 * kMebibyte);
  EXPECT_EQ(small.client_connections.value, 874u);
  EXPECT_EQ(small.lease_connections.value, 27u);
  EXPECT_EQ(small.open_snapshots.value, 64u);
  EXPECT_EQ(with_defaults(unset, {uint64_t{1} << 40, 1}).client_memory.value, 1024 * kMebibyte);
  EXPECT_EQ(with_defaults(unset, {128 * kMebibyte, 1}).client_memory.value, 16 * kMebibyte);
  EXPECT_EQ(with_defaults(unset, {128 * kMebibyte, 20'000}).client_connections.value, 768u);

  const Limits set =
      with_defaults({.client_memory = {4096 * kMebibyte}, .client_connections = {5000}}, {kMebibyte, 874});
  EXPECT_EQ(set.client_memory.value, 4096 * kMebibyte);
  EXPECT_EQ(set.client_connections.value, 874u);
}

TEST(ClientQuota, OneHostMayHaveAllUntilOthersCome) {
  ActionCounter actions;
  ClientQuota quota({9, &actions});
  Tickets first = take_all(quota, "10.0.0.1");
  EXPECT_EQ(first.size(), 9u);
  EXPECT_EQ(actions.count, 1);

  int notified = 0;
  first.back()->on_taken_back([&] { ++notified; });
  const Tickets second = take_all(quota, "10.0.0.2");
  EXPECT_EQ(second.size(), 4u);
  EXPECT_EQ(notified, 1);
  for (size_t i = 0; i < first.size(); ++i) EXPECT_EQ(first[i]->is_taken_back(), i >= 5) << i;
  first[5]->on_taken_back([&] { ++notified; });
  EXPECT_EQ(notified, 2);

  first.resize(5);
  EXPECT_EQ(take_all(quota, "10.0.0.3").size(), 3u);
}

TEST(ClientQuota, WaitsUntilHoldersHaveGivenUp) {
  ClientQuota quota({100});
  Tickets first = take_all(quota, "10.0.0.1");
  const Tickets second = take_all(quota, "10.0.0.2");
  EXPECT_EQ(second.size(), 8u);
  first.pop_back();
  EXPECT_EQ(take_all(quota, "10.0.0.2").size(), 1u);
}

TEST(ClientQuota, ABorrowerComesFirst) {
  ClientQuota lender({10});
  ClientQuota borrower({2}, &lender, 3);
  Tickets borrowed = take_all(borrower, "10.0.0.1");
  EXPECT_EQ(borrowed.size(), 5u);
  EXPECT_EQ(take_all(lender, "10.0.0.1").size(), 7u);
  borrowed.clear();
  const Tickets all = take_all(lender, "10.0.0.1");
  EXPECT_EQ(all.size(), 10u);
  EXPECT_EQ(lender.lend(), nullptr);
  EXPECT_EQ(take_all(borrower, "10.0.0.2").size(), 5u);
  EXPECT_TRUE(all[7]->is_taken_back());
  EXPECT_FALSE(all[6]->is_taken_back());
}

TEST(InFlightLimit, QueuesOperationsInTheirOrder) {
  InFlightLimit limit({10}, 200);
  EXPECT_TRUE(limit.try_start(9));
  EXPECT_TRUE(limit.try_start(50));
  EXPECT_FALSE(limit.try_start(1));
  std::string started;
  EXPECT_TRUE(limit.start_later(5, 100, [&] { started += 'a'; }));
  EXPECT_TRUE(limit.start_later(5, 100, [&] { started += 'b'; }));
  EXPECT_FALSE(limit.start_later(5, 100, [&] { started += 'c'; }));
  limit.finish(50);
  EXPECT_EQ(started, "a");
  limit.finish(9);
  EXPECT_EQ(started, "ab");
  limit.finish(5);
  EXPECT_TRUE(limit.start_later(5, 100, [&] { started += 'd'; }));
  EXPECT_EQ(started, "abd");
}

TEST(MemoryBudget, TheLastQuarterIsForHostsThatHoldLittle) {
  env::NullMetrics metrics;
  MemoryBudget budget({.total = {100 * kMebibyte}}, metrics, "client");
  MemoryShare large(&budget, HostId("10.0.0.1")), tiny(&budget, HostId("10.0.0.1")), other(&budget, HostId("10.0.0.2"));
  tiny.set(0, 100'000);
  large.set(0, 74 * kMebibyte);
  EXPECT_FALSE(large.exhausted());
  other.set(0, 20 * kMebibyte);
  EXPECT_TRUE(large.exhausted());
  EXPECT_FALSE(other.exhausted());
  EXPECT_FALSE(tiny.exhausted());
  other.set(0, 30 * kMebibyte);
  EXPECT_FALSE(other.exhausted());
  other.set(0, 40 * kMebibyte);
  EXPECT_TRUE(other.exhausted());
  large.set(0, 200 * kMebibyte);
  EXPECT_TRUE(tiny.exhausted()) << "many small connections must not escape the budget";
}

TEST(MemoryBudget, AFewConnectionsMayFinishTheirRequestsWhenItIsExhausted) {
  env::NullMetrics metrics;
  MemoryBudget budget({.total = {64 * kMebibyte}}, metrics, "client");
  std::deque<MemoryShare> shares;
  for (int i = 0; i < 100; ++i) shares.emplace_back(&budget, HostId()).set(kMebibyte, 0);
  EXPECT_TRUE(shares.front().may_read()) << "window updates";
  for (int i = 90; i < 100; ++i) {
    EXPECT_FALSE(shares[i].may_read());
    EXPECT_EQ(shares[i].try_take_pass(), i < 98);
  }
  MemoryShare& holder = shares[90];
  holder.set(2 * kMebibyte, 0);
  EXPECT_TRUE(holder.may_read());
  holder.set(6 * kMebibyte, 0);
  holder.set(5 * kMebibyte, 0);
  EXPECT_FALSE(holder.may_read());
  EXPECT_FALSE(shares[99].try_take_pass());
  EXPECT_TRUE(holder.try_take_pass()) << "the large one";
  EXPECT_TRUE(holder.may_read());
  EXPECT_FALSE(shares[91].try_take_pass());
  holder.set(0, 0);
  EXPECT_TRUE(shares[99].try_take_pass());
}

// A hundred connections of one host that have each sent more than the budget allows.
struct ExhaustedBudget : testing::Test {
  ExhaustedBudget() {
    for (int i = 0; i < 100; ++i) shares.emplace_back(&budget, HostId()).set(kMebibyte, 0);
  }
  // Returns the number of intervals after which `share` is closed, or 0.
  static int closed_after(MemoryShare& share, size_t unsent, absl::FunctionRef<void()> in_each_interval) {
    for (int i = 1; i <= 30; ++i) {
      share.begin_interval({unsent});
      in_each_interval();
      if (share.end_interval({unsent}, 0)) return i;
    }
    return 0;
  }
  static void finish_a_request(MemoryShare& share) {
    share.set(2 * kMebibyte, 0);
    share.set(kMebibyte, 0);
  }
  env::NullMetrics metrics;
  MemoryBudget budget{{.total = {64 * kMebibyte}}, metrics, "client"};
  std::deque<MemoryShare> shares;
};

TEST_F(ExhaustedBudget, ClosesThoseThatMoveNothing) {
  EXPECT_EQ(closed_after(shares[0], kMebibyte, [] {}), 1) << "it doesn't read";
  EXPECT_EQ(closed_after(shares[1], 0, [] {}), 10) << "it may wait for the server";
  EXPECT_EQ(closed_after(shares[99], 0, [] {}), 10) << "no turn comes";
  EXPECT_EQ(closed_after(shares[98], 0, [&] { finish_a_request(shares[98]); }), 0);
}

TEST_F(ExhaustedBudget, AWriterPassesItsTurnOnAndThoseThatWaitStay) {
  MemoryShare& writer = shares[90];
  const auto take_a_turn = [&] {
    ASSERT_TRUE(writer.try_take_pass());
    for (int i = 0; i < 4; ++i) finish_a_request(writer);
    ASSERT_FALSE(writer.try_take_pass());
  };
  EXPECT_EQ(closed_after(shares[99], 0, take_a_turn), 0);
}

TEST_F(ExhaustedBudget, SmallConnectionsWaitLongBeforeTheyAreClosed) {
  MemoryShare small(&budget, HostId());
  for (size_t bytes = 8192; small.may_read(); bytes += 8192) {
    ASSERT_LT(bytes, 64 * 1024);
    small.set(bytes, 0);
  }
  EXPECT_EQ(closed_after(small, 0, [] {}), 0);
  shares[0].set(100 * kMebibyte, 0);
  EXPECT_EQ(closed_after(small, 0, [] {}), 1);
}

TEST(MemoryBudget, CountsSharedBytesOnce) {
  env::NullMetrics metrics;
  MemoryBudget budget({}, metrics, "client");
  MemoryShare first(&budget, HostId("10.0.0.1")), second(&budget, HostId("10.0.0.2"));
  const std::string event(kMebibyte, 'e');
  std::vector<SharedCharge> charges;
  charges.reserve(100);
  for (int i = 0; i < 100; ++i) charges.emplace_back(i < 50 ? first : second, event);
  EXPECT_EQ(budget.held(), std::ssize(event));
  EXPECT_EQ(second.shared_bytes(), event.size());
  charges.resize(1);
  EXPECT_EQ(budget.held(), std::ssize(event));
  EXPECT_EQ(second.shared_bytes(), 0u);
  charges.clear();
  EXPECT_EQ(budget.held(), 0);
}

}  // namespace
}  // namespace holdfast::limits
