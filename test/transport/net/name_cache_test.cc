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
  using Purpose = NameCache::Purpose;
  using Step = NameCache::Step;

  NameCache::Request request(const std::string& name, bool accepts_stale = false) const {
    return {name, {name + ".a.", name + ".b.", name + ".c.", name + "."}, now, purpose, accepts_stale};
  }
  // Returns whether the look-up has finished.
  bool send(const NameCache::Task& task) {
    ++queries;
    const std::string response = zone.contains(task.candidate) ? zone[task.candidate] : otherwise;
    if (response == "silent") return false;
    NameCache::Outcome outcome{.records = DnsRecords{response}, .is_absent = response == "absent"};
    if (outcome.is_absent || response == "down") outcome.records = absl::NotFoundError(response);
    cache.finish(task, outcome, now);
    return true;
  }
  // Polls until no more look-ups begin, and returns the address, the error or "waiting".
  std::string poll(const NameCache::Request& asked) {
    for (;;) {
      const NameCache::Advice advice = cache.poll(asked, now);
      now = now + 1us;
      std::erase_if(unanswered,
                    [&](const auto& task) { return cache.next_step(task, 1, now) == Step::retransmit && send(task); });
      for (const NameCache::Task& task : advice.tasks)
        if (!send(task)) unanswered.push_back(task);
      is_fresh = advice.is_fresh;
      if (advice.result)
        return advice.result->ok() ? advice.result->value().front() : std::string(advice.result->status().message());
      if (advice.tasks.empty()) return "waiting";
    }
  }
  std::string resolve(const std::string& name, bool accepts_stale = false) {
    return poll(request(name, accepts_stale));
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
  Purpose purpose = Purpose::peer;
  std::map<std::string, std::string> zone{{"m1.b.", "1"}};
  std::string otherwise = "absent";
  std::vector<NameCache::Task> unanswered;
  bool is_fresh = false;
  int queries = 0;
};

TEST_F(NameCacheTest, HasOneLookUpInFlightUntilAllCallersHaveLeft) {
  otherwise = "silent";
  EXPECT_LE(dial_for(100s, {"m1"}), 120);
  ASSERT_EQ(unanswered.size(), 1U);
  EXPECT_EQ(cache.next_step(unanswered[0], 1, now + 2s), Step::wait);
  EXPECT_EQ(cache.next_step(unanswered[0], 1, now + 4s), Step::cancel);
  cache.abandon(unanswered[0]);
  EXPECT_EQ(cache.poll(request("m1"), now + 4s).tasks.size(), 1U);
}

TEST_F(NameCacheTest, LimitsTheQueries) {
  EXPECT_LE(dial_for(100s, {"m1"}, /*connects=*/true), 16);
  EXPECT_LE(dial_for(100s, {"m1"}), 120);
  zone.clear();
  EXPECT_LE(dial_for(100s, {"m1"}), 120);
  otherwise = "down";
  EXPECT_LE(dial_for(100s, {"m1"}), 120);
  EXPECT_LE(dial_for(100s, {"m1", "m2", "m3", "m4"}), 310);
  purpose = Purpose::client;
  EXPECT_LE(dial_for(100s, {"c1", "c2", "c3", "c4"}), 600);
}

TEST_F(NameCacheTest, SeesAReturnWithinTwoSeconds) {
  resolve("m1");
  // A known name, a similar one, one that ends in a search domain, and one without any hint.
  for (const auto& [name, absolute] :
       {std::pair("m1", "m1.b."), {"m2", "m2.b."}, {"m3.c", "m3.c."}, {"m4.x.y", "m4.x.y.c."}}) {
    zone.clear();
    dial_for(200s, {name});
    EXPECT_EQ(resolve(name, /*accepts_stale=*/true), "absent");
    zone[absolute] = "new";
    now = now + 1600ms;
    EXPECT_EQ(resolve(name), "new") << name;
  }
}

TEST_F(NameCacheTest, ASilentCandidateDoesNotHideAnEarlierOne) {
  zone = {{"m1.b.", "silent"}};
  dial_for(3s, {"m1"});
  zone["m1.a."] = "new";
  now = now + 1s;
  EXPECT_EQ(resolve("m1"), "new");
}

TEST_F(NameCacheTest, CertificatesHaveTheirOwnBudget) {
  dial_for(1s, {"m1"});
  purpose = Purpose::certificate_name;
  std::vector<std::string> names;
  for (char name = 'a'; name < 'u'; ++name) names.emplace_back(1, name);
  dial_for(1s, names);
  EXPECT_LE(dial_for(100s, names), 170);
  purpose = Purpose::peer;
  EXPECT_GE(dial_for(2500ms, {"m1"}), 3);
}

TEST_F(NameCacheTest, AResultIsFreshOnlyIfItsLookUpsBeganAfterTheCaller) {
  resolve("m2");
  purpose = Purpose::certificate_name;
  const NameCache::Request check = request("m2");
  EXPECT_EQ(poll(check), "absent");
  EXPECT_FALSE(is_fresh);
  now = now + 3s;
  EXPECT_EQ(poll(check), "absent");
  EXPECT_TRUE(is_fresh);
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

TEST_F(NameCacheTest, AFailureDoesNotPinALaterCandidate) {
  zone["m1.a."] = "down";
  dial_for(1s, {"m1"}, /*connects=*/true);
  EXPECT_EQ(resolve("m1"), "1");
  zone["m1.a."] = "first";
  now = now + 10s;
  EXPECT_EQ(resolve("m1"), "first");
}

TEST_F(NameCacheTest, AClientGetsNothingOlderThanASecond) {
  purpose = Purpose::client;
  EXPECT_EQ(dial_for(900ms, {"m1"}), 2);
  zone["m1.a."] = "first";
  now = now + 200ms;
  EXPECT_EQ(resolve("m1"), "first");
  zone.clear();
  otherwise = "down";
  now = now + 1100ms;
  EXPECT_EQ(resolve("m1"), "down");
  cache.mark_peer("m1", now);
  EXPECT_EQ(resolve("m1"), "first");
}

TEST_F(NameCacheTest, WithholdsAnAddressThatMayHaveChangedOwners) {
  resolve("m1");
  zone = {{"m1.b.", "down"}, {"m1.c.", "wildcard"}};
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

TEST_F(NameCacheTest, AnUnansweredRefreshDoesNotRenewARecord) {
  resolve("m1");
  EXPECT_FALSE(cache.peek("m1", now).empty());
  now = now + 20s;
  EXPECT_FALSE(cache.poll(request("m1"), now).tasks.empty());
  EXPECT_TRUE(cache.peek("m1", now).empty());
}

TEST_F(NameCacheTest, EvictsTheLeastRecentlyUsedName) {
  resolve("m1");
  zone["m1.b."] = "down";
  for (size_t i = 0; i < NameCache::kNamesMax; ++i) cache.poll(request(std::to_string(i)), now);
  EXPECT_EQ(resolve("m1"), "waiting");
  cache.abandon({"0", "0.a."});
  EXPECT_EQ(resolve("m1", /*accepts_stale=*/true), "down");
}

}  // namespace
}  // namespace holdfast::net
