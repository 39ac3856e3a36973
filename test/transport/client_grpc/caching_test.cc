// Tests leasing, the cache and naming with real servers.
#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "base/errors.h"
#include "base/random.h"
#include "client/async_naming.h"
#include "client/client_core.h"
#include "client/txn.h"
#include "recipes/cache.h"
#include "recipes/deadline.h"
#include "recipes/kubernetes.h"
#include "recipes/lock.h"
#include "recipes/stm.h"
#include "test/transport/client_grpc/server_process.h"

namespace holdfast::client {
namespace {

std::string read_value(Client& client, const std::string& key) {
  const auto found = client.get(key, kLongTimeout);
  if (!found.ok()) return found.status().ToString();
  return found->kvs().empty() ? "none" : found->kvs(0).value();
}

// Reads the key until the client has claimed it, which it does once it has a lease.
void read_until_claimed(Client& client, const std::string& key) {
  const recipes::Deadline deadline(client, kLongTimeout);
  while (true) {
    read_value(client, key);
    const auto claims = client.get_prefix("claims/" + key, deadline.left());
    ASSERT_TRUE(claims.ok()) << claims.status();
    if (claims->count() != 0) return;
  }
}

// CNC-10
TEST_P(WithServer, LeasingReadsWithoutTheServerUntilSomebodyWrites) {
  const Options leasing{.key_prefix = "app/", .leasing_prefix = "claims/"};
  Client plain = connect();
  {
    Client reader = connect(leasing), writer = connect(leasing);
    for (const char* key : {"a", "b", "c", "d", "e"}) {
      ASSERT_TRUE(writer.put(key, "old", kLongTimeout).ok());
      read_until_claimed(reader, key);
    }
    EXPECT_EQ(plain.get_prefix("app/claims/", kLongTimeout)->count(), 5);
    server->signal(SIGSTOP);
    EXPECT_EQ(read_value(reader, "a"), "old");
    server->signal(SIGCONT);

    ASSERT_TRUE(writer.put("a", "new", kLongTimeout).ok());
    EXPECT_EQ(read_value(reader, "a"), "new");
    const Txn nested = Txn().when(value_of("b") == "x").otherwise(op::txn(Txn().then(op::put("b", "new"))));
    EXPECT_FALSE(writer.call(nested.request(), kLongTimeout)->succeeded());
    EXPECT_EQ(read_value(reader, "b"), "new");
    ASSERT_TRUE(reader.put("c", "own", kLongTimeout).ok());
    EXPECT_EQ(read_value(reader, "c"), "own");
    pb::DeleteRangeRequest rest = op::erase("d").request_delete_range();
    rest.set_range_end(std::string(1, '\0'));
    EXPECT_EQ(writer.call(rest, kLongTimeout)->deleted(), 2);
    EXPECT_EQ(read_value(reader, "e"), "none");

    auto session = recipes::Session::open(plain, {}, kLongTimeout);
    ASSERT_TRUE(writer.call(op::put("f", "leased", session->lease()).request_put(), kLongTimeout).ok());
    EXPECT_EQ(read_value(reader, "f"), "leased");
    ASSERT_TRUE(session->close(kLongTimeout).ok());
    EXPECT_EQ(read_value(reader, "f"), "none");
  }
  const recipes::Deadline deadline(plain, kLongTimeout);  // shorter than the TTL
  while (plain.get_prefix("app/claims/", deadline.left()).value().count() != 0) {
  }
}

TEST_P(WithServer, LeasingRevokesTheClaimsOfManyKeys) {
  Client reader = connect({.leasing_prefix = "claims/"}), writer = connect({.leasing_prefix = "claims/"});
  const auto key = [](int number) { return "k/" + std::to_string(100 + number); };
  for (int i = 0; i < 150; ++i) {
    ASSERT_TRUE(writer.put(key(i), "old", kLongTimeout).ok());
    read_until_claimed(reader, key(i));
  }
  const Txn overlapping = Txn().then(op::erase_prefix("k/"), op::erase(key(0)));
  auto claims = writer.watch(watch_prefix("claims/k"), kLongTimeout);
  ASSERT_EQ(writer.call(overlapping.request(), kLongTimeout).status(), absl::OkStatus());
  pb::WatchResponse revoked;
  ASSERT_TRUE(claims.next(revoked, kLongTimeout.timeout));
  EXPECT_GE(revoked.events_size(), 32);
  for (int i = 0; i < 150; ++i) EXPECT_EQ(read_value(reader, key(i)), "none");
}

TEST_P(WithServer, RecipesGetTheCurrentRevisionDespiteLeasing) {
  Client client = connect({.leasing_prefix = "claims/"});
  read_until_claimed(client, "a");
  const int64_t revision = client.put("b", "new", kLongTimeout)->header().revision();
  EXPECT_GE(recipes::Kubernetes(client).get("a", 0, kLongTimeout)->revision, revision);
  const auto read_both = [](recipes::Stm& stm) {
    EXPECT_EQ(stm.get("a").value_or("?"), "");
    EXPECT_EQ(stm.get("b").value_or("?"), "new");
    return absl::OkStatus();
  };
  EXPECT_TRUE(recipes::run_stm(client, read_both, {.call = kLongTimeout}).ok());
}

// CNC-10: claims race with the writes of the same client and of another one.
TEST_P(WithServer, LeasingIsNeverStale) {
  Client a = connect({.leasing_prefix = "claims/"}), b = connect({.leasing_prefix = "claims/"});
  read_until_claimed(a, "a");
  read_until_claimed(b, "b");
  constexpr int kFirst = 100, kLast = 160;
  const auto key_of = [](int write) { return std::to_string(write / 4); };
  std::atomic<int> written = kFirst;
  ASSERT_TRUE(a.put(key_of(kFirst), std::to_string(kFirst), kLongTimeout).ok());
  const auto read = [&](Client& client) {
    for (int known = written; known < kLast; known = written) {
      ASSERT_GE(std::atoi(read_value(client, key_of(known)).c_str()), known);
      read_value(client, key_of(known + 1));
    }
  };
  const std::jthread first(read, std::ref(a)), second(read, std::ref(b));
  for (int i = kFirst + 1; i <= kLast; ++i) {
    EXPECT_TRUE((i % 5 < 3 ? a : b).put(key_of(i), std::to_string(i), kLongTimeout).ok());
    written = i;
  }
}

// CNC-11
TEST_P(WithServer, NamingFollowsEndpoints) {
  Client client = connect({.key_prefix = "app/"});
  Naming naming(client, "web");
  const ServiceEndpoint one{"a:1", R"({"zone":[1,"x"]})"};
  ASSERT_TRUE(naming.add("web/1", one, 0, kLongTimeout).ok());
  EXPECT_EQ(read_value(client, "web/1"), R"({"Op":0,"Addr":"a:1","Metadata":{"zone":[1,"x"]}})");
  EXPECT_TRUE(absl::IsInvalidArgument(naming.add("web2/1", one)));
  EXPECT_TRUE(absl::IsInvalidArgument(naming.add("web/2", {"a:1", "{"})));
  ASSERT_TRUE(client.put("web/other", "no JSON", kLongTimeout).ok());
  EXPECT_EQ(*naming.list(kLongTimeout), (ServiceEndpoints{{"web/1", one}}));
  EXPECT_EQ(*naming.next(kLongTimeout), *naming.list(kLongTimeout));
  EXPECT_EQ(naming.next({.timeout = std::chrono::milliseconds(1)}).status(), error(EtcdError::deadline_exceeded));
  ASSERT_TRUE(naming.remove("web/1", kLongTimeout).ok());
  EXPECT_TRUE(naming.next(kLongTimeout)->empty());

  Client::Core& core = client.core();
  std::optional<Registration> registration;
  core.run([&] { registration.emplace(*core.async, "app/web", one, 60, [](const absl::Status&) {}); });
  EXPECT_EQ(*naming.next(kLongTimeout), (ServiceEndpoints{{"web/a:1", one}}));
  core.run([&] { registration->close([] {}); });
  EXPECT_TRUE(naming.next(kLongTimeout)->empty());
  core.run([&] { registration.reset(); });
}

std::string without_header(absl::StatusOr<pb::RangeResponse> response) {
  if (!response.ok()) return response.status().ToString();
  response->clear_header();
  return response->DebugString();
}

std::vector<std::string> events_until(Stream<pb::WatchResponse>& watch, int64_t revision) {
  std::vector<std::string> events;
  for (pb::WatchResponse response; watch.next(response, kLongTimeout.timeout);) {
    for (const mvccpb::Event& event : response.events()) events.push_back(event.SerializeAsString());
    if (!response.events().empty() && response.events().rbegin()->kv().mod_revision() >= revision) break;
  }
  return events;
}

// CCH-01, CCH-03, CCH-04, CCH-06
TEST_P(WithServer, CacheRespondsLikeTheServer) {
  Client client = connect({.key_prefix = "app/"});
  const int64_t first = client.put("c/0", "loaded", kLongTimeout)->header().revision();
  auto cache = recipes::Cache::open(client, "c/", {.wait_timeout = *kLongTimeout.timeout}, kLongTimeout);
  ASSERT_TRUE(cache.ok()) << cache.status();
  pb::WatchCreateRequest all = watch_prefix("c/");
  all.set_prev_kv(true);
  auto cached = cache->watch(all), direct = client.watch(all, kLongTimeout);
  Random random(1);
  for (int i = 0; i < 40; ++i) {
    const std::string key = "c/" + std::to_string(random.below(5));
    const Txn changes[] = {Txn().then(op::put(key, std::to_string(i)), op::put(key + "x", "v")),
                           Txn().then(op::erase_prefix(key)), Txn().then(op::put("outside", "v"))};
    const int64_t now = client.call(changes[random.below(3)].request(), kLongTimeout)->header().revision();
    pb::RangeRequest read = (i % 4 == 0 ? op::get(key) : op::get_prefix("c/")).request_range();
    EXPECT_EQ(without_header(cache->get(read, kLongTimeout)), without_header(client.call(read, kLongTimeout)));
    read.set_revision(random.between(first, now + 1));
    read.set_limit(i % 3);
    read.set_keys_only(i % 5 == 0);
    read.set_count_only(i % 7 == 0);
    EXPECT_EQ(without_header(cache->get(read, kLongTimeout)), without_header(client.call(read, kLongTimeout)));
  }
  const int64_t last = client.put("c/last", "v", kLongTimeout)->header().revision();
  EXPECT_EQ(events_until(cached, last), events_until(direct, last));

  server->stop(SIGKILL);
  pb::RangeRequest read = op::get("c/last").request_range();
  read.set_serializable(true);
  EXPECT_EQ(cache->get(read)->count(), 1);
  read.set_sort_order(pb::RangeRequest::DESCEND);
  EXPECT_TRUE(absl::IsUnimplemented(cache->get(read).status()));
  read.set_range_end("d");
  EXPECT_TRUE(absl::IsInvalidArgument(cache->get(read).status()));
  EXPECT_TRUE(absl::IsInvalidArgument(cache->watch(watch_prefix("c")).status()));
}

// CCH-02, CCH-05: one value fills the queue of a watch.
TEST_P(WithServer, SlowWatchOfCacheContinuesFromTheHistory) {
  Client client = connect();
  auto cache = recipes::Cache::open(client, "", {.history_revisions = 4}, kLongTimeout);
  ASSERT_TRUE(cache.ok()) << cache.status();
  auto slow = cache->watch(watch_prefix("")), too_slow = cache->watch(watch_prefix(""));
  for (int round = 0; round < 2; ++round) {
    int64_t last = 0;
    for (int i = 0; i < 4; ++i) last = client.put("k", std::string(100'000, 'x'), kLongTimeout)->header().revision();
    EXPECT_EQ(events_until(slow, last).size(), 4);
  }
  EXPECT_EQ(events_until(too_slow, INT64_MAX).size(), 1);
  EXPECT_EQ(too_slow.status(), error(EtcdError::compacted));
  pb::RangeRequest old = op::get("k").request_range();
  old.set_revision(2);
  EXPECT_EQ(cache->get(old, kLongTimeout).status(), error(EtcdError::compacted));
}

}  // namespace
}  // namespace holdfast::client
