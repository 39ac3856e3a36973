// Tests who a client is, whose turn it is, and when a read stops.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "limits/client_id.h"
#include "limits/fair_queue.h"
#include "limits/stop_token.h"
#include "test/foundation/limits/fake_requester.h"

namespace holdfast::limits {
namespace {

TEST(HostId, IsAnIpv4AddressOrAnIpv6Network) {
  EXPECT_NE(HostId("10.0.0.1"), HostId("10.0.0.2"));
  EXPECT_EQ(HostId("10.0.0.1"), HostId("::ffff:10.0.0.1"));
  EXPECT_EQ(HostId("2001:db8:1:2:3:4:5:6"), HostId("2001:db8:1:2::7"));
  EXPECT_NE(HostId("2001:db8:1:2::7"), HostId("2001:db8:1:3::7"));
  EXPECT_EQ(HostId("2001:db8::6"), HostId("2001:db8::1:2:3:4"));
  EXPECT_EQ(HostId("fe80::1%eth0"), HostId("fe80::2"));
}

TEST(FairQueue, CreditThatIsARoundingErrorShortStillGrows) {
  for (const double weight : {0.01, 0.3, 5.0, 10.0, 100.0})
    for (int bytes = 300; bytes < 400; ++bytes) {
      FairQueue<double> queue;
      for (const int cost : {20'480 - bytes, bytes}) queue.push({}, cost / 4096.0 / weight, 1);
      queue.push({}, 1e6, 2);
      int asked = 0;
      while (!queue.empty()) queue.pop_by_cost([&](double cost) { return ++asked < 100 ? cost : 0; });
      ASSERT_LT(asked, 100) << weight << " " << bytes;
    }
}

TEST(FairQueue, HostsAndThenConnectionsTakeTurns) {
  const HostId a("10.0.0.1"), b("10.0.0.2");
  FairQueue<std::string> queue;
  for (const uint64_t connection : {1, 1, 1, 2, 3}) queue.push({a, connection}, "a" + std::to_string(connection));
  for (int i = 0; i < 2; ++i) queue.push({b, 4}, "b4");
  EXPECT_EQ(queue.count({a, 1}), 3u);
  EXPECT_EQ(queue.count({b, 1}), 0u);
  std::vector<std::string> order;
  while (!queue.empty()) order.push_back(queue.pop());
  EXPECT_THAT(order, testing::ElementsAre("a1", "b4", "a2", "b4", "a3", "a1", "a1"));
}

TEST(StopToken, KeepsItsFirstReason) {
  FakeRequester client;
  StopToken token(client);
  EXPECT_FALSE(token.step());
  client.reason = StopReason::held_back;
  EXPECT_TRUE(token.step());
  client.reason = StopReason::none;
  EXPECT_TRUE(token.step());
  EXPECT_TRUE(is_held_back(token.status()));
  EXPECT_FALSE(absl::IsCancelled(token.status()));
}

TEST(StopToken, IsCancelledOnlyIfTheClientHasGone) {  // KV-15
  FakeRequester client;
  StopToken brief(client, 10), unbounded(client);
  EXPECT_FALSE(brief.step(9));
  EXPECT_TRUE(brief.step());
  EXPECT_EQ(brief.reason(), StopReason::budget_spent);
  EXPECT_FALSE(absl::IsCancelled(brief.status()) || is_held_back(brief.status()));
  client.leave();
  EXPECT_TRUE(unbounded.step());
  EXPECT_TRUE(absl::IsCancelled(unbounded.status()));
}

TEST(StopToken, APartStopsWithTheWholeButDoesNotStopIt) {
  StopToken whole(kOwnRequest, 10);
  StopToken first(&whole), second(&whole);
  EXPECT_FALSE(first.step(5));
  first.stop();
  EXPECT_TRUE(first.step());
  EXPECT_FALSE(second.step(4));
  EXPECT_TRUE(second.step());
  EXPECT_EQ(second.reason(), StopReason::budget_spent);
}

}  // namespace
}  // namespace holdfast::limits
