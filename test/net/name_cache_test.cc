// Tests how often NameCache looks names up, and who gets which records, in virtual time. Also tests env::Backoff.
#include "net/name_cache.h"

#include <set>

#include "gtest/gtest.h"

namespace holdfast::net {
namespace {

using namespace std::chrono_literals;

TEST(Backoff, DoublesUpToTheMaximumWithJitter) {
  env::Backoff backoff(100ms, 1s);
  env::Instant now;
  std::set<env::Duration> delays;
  for (const env::Duration limit : {100ms, 200ms, 400ms, 800ms, 1000ms, 1000ms, 1000ms}) {
    const env::Duration delay = backoff.next(now);
    EXPECT_TRUE(delay >= limit * 3 / 4 && delay <= limit) << delay.count();
    EXPECT_TRUE(delays.insert(delay).second);
    now = now + delay;
  }
  backoff.reset();
  EXPECT_LE(backoff.next(now), 100ms);
}

class NameCacheTest : public testing::Test {
 protected:
  void look_up(const std::string& name) {
    NameCache::Outcome outcome{.records = absl::NotFoundError(is_down ? "down" : "absent")};
    for (const std::string& each :
         cache.plan(name, {name + ".a.", name + ".b.", name + ".c.", name + "."}, now).names) {
      ++queries;
      if (is_down) continue;
      if (zone.contains(each)) {
        outcome.records = DnsRecords{zone[each]};
        outcome.source = each;
        break;
      }
      outcome.absent.push_back(each);
    }
    now = now + 1ms;
    cache.finish(name, outcome, now);
  }
  // Returns the address or the error.
  std::string resolve(const std::string& name, bool accepts_stale = false) {
    for (const NameCache::Caller caller{now, accepts_stale};; look_up(name))
      if (const auto result = cache.poll(name, caller, now).result)
        return result->ok() ? result->value().front() : std::string(result->status().message());
  }
  // Dials each name ten times a second, and returns the number of queries.
  int dial_for(env::Duration time, const std::vector<std::string>& names, bool connects = false) {
    queries = 0;
    for (const env::Instant end = now + time; now < end; now = now + 100ms)
      for (const std::string& name : names) {
        resolve(name);
        if (!connects) cache.distrust(name);
      }
    return queries;
  }

  NameCache cache;
  env::Instant now{1};
  std::map<std::string, std::string> zone{{"m1.b.", "1"}};
  bool is_down = false;
  int queries = 0;
};

TEST_F(NameCacheTest, HasOneLookUpInFlightUntilAllCallersHaveLeft) {
  int look_ups = 0;
  for (int i = 0; i < 1000; ++i, now = now + 100ms) look_ups += cache.poll("m1", {now}, now).must_look_up ? 1 : 0;
  EXPECT_EQ(look_ups, 1);
  EXPECT_TRUE(cache.poll("m2", {now}, now).must_look_up);
  EXPECT_TRUE(cache.demand("m1", now + 2s).is_wanted);
  EXPECT_FALSE(cache.demand("m1", now + 4s).is_wanted);
  cache.abandon("m1");
  EXPECT_TRUE(cache.poll("m1", {now}, now).must_look_up);
}

TEST_F(NameCacheTest, LimitsTheQueries) {
  EXPECT_LE(dial_for(100s, {"m1"}, /*connects=*/true), 15);
  EXPECT_LE(dial_for(100s, {"m1"}), 110);
  zone.clear();
  EXPECT_LE(dial_for(100s, {"m1"}), 110);
  is_down = true;
  EXPECT_LE(dial_for(100s, {"m1"}), 110);
  EXPECT_LE(dial_for(100s, {"m1", "m2", "m3", "m4"}), 250);
}

TEST_F(NameCacheTest, SeesAReturnWithinTwoSeconds) {
  resolve("m1");
  // A known name, a similar one, and one that ends in a search domain.
  for (const auto& [name, absolute] : {std::pair("m1", "m1.b."), {"m2", "m2.b."}, {"m3.c", "m3.c."}}) {
    zone.clear();
    dial_for(200s, {name});
    EXPECT_EQ(resolve(name, /*accepts_stale=*/true), "absent");
    zone[absolute] = "new";
    now = now + 1200ms;
    EXPECT_EQ(resolve(name), "new") << name;
  }
}

TEST_F(NameCacheTest, OtherNamesDoNotDelayAPeer) {
  resolve("m1", /*accepts_stale=*/true);
  dial_for(10s, {"m1", "a", "b", "c", "d"});
  EXPECT_LE(cache.demand("m1", now).retry_interval, 1200ms);
  EXPECT_GT(cache.demand("a", now).retry_interval, 2s);
}

TEST_F(NameCacheTest, KeepsTheOrderOfTheSearchList) {
  dial_for(2s, {"m1", "m2"});
  zone = {{"m2.a.", "first"}, {"m2.b.", "guessed"}, {"m1.c.", "wildcard"}};
  now = now + 1200ms;
  EXPECT_EQ(resolve("m2"), "first");
  dial_for(200s, {"m1"});
  EXPECT_EQ(resolve("m1"), "wildcard");
  zone["m1.b."] = "back";
  now = now + 1200ms;
  EXPECT_EQ(resolve("m1"), "back");
}

TEST_F(NameCacheTest, WithholdsAnAddressThatMayHaveChangedOwners) {
  resolve("m1");
  is_down = true;
  EXPECT_LE(dial_for(100s, {"m1"}, /*connects=*/true), 15);
  EXPECT_EQ(resolve("m1"), "1");
  cache.distrust("m1");
  EXPECT_EQ(resolve("m1", /*accepts_stale=*/true), "1");
  EXPECT_EQ(resolve("m1"), "down");
  EXPECT_TRUE(cache.peek("m1", now).empty());
  cache.confirm("m1", now);
  EXPECT_EQ(resolve("m1"), "1");
  now = now + 31s;
  EXPECT_EQ(resolve("m1"), "down");
}

TEST_F(NameCacheTest, EvictsTheLeastRecentlyUsedName) {
  resolve("m1");
  is_down = true;
  for (size_t i = 0; i < NameCache::kNamesMax; ++i) cache.poll(std::to_string(i), {now}, now);
  EXPECT_FALSE(cache.poll("m1", {now}, now).must_look_up);
  cache.abandon("0");
  EXPECT_EQ(resolve("m1", /*accepts_stale=*/true), "down");
}

}  // namespace
}  // namespace holdfast::net
