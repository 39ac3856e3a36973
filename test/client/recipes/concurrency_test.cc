// Tests locks, elections and software transactional memory with real servers.
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/errors.h"
#include "client/coroutine.h"
#include "client/txn.h"
#include "recipes/cache.h"
#include "recipes/election.h"
#include "recipes/kubernetes.h"
#include "recipes/lock.h"
#include "recipes/recipes.h"
#include "recipes/stm.h"
#include "test/transport/client_grpc/scripted_transport.h"
#include "test/transport/client_grpc/server_process.h"

namespace holdfast::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

struct Concurrency : WithServer {
  void SetUp() override {
    WithServer::SetUp();
    if (server) client = connect({.key_prefix = "app/"});
  }
  recipes::Session session() {
    auto opened = recipes::Session::open(*client, {.ttl_seconds = 10}, kLongTimeout);
    EXPECT_TRUE(opened.ok()) << opened.status();
    return *std::move(opened);
  }
  std::optional<Client> client;
};

INSTANTIATE_TEST_SUITE_P(Client, Concurrency, testing::ValuesIn(server_names()),
                         [](const auto& info) { return info.param; });

// CLI-13, CLI-19
TEST_P(Concurrency, TxnComparesAndBranches) {
  const Txn create = Txn().when(version_of("k") == 0).then(op::put("k", "v")).otherwise(op::get("k"));
  const auto first = client->call(create.request(), kLongTimeout);
  ASSERT_TRUE(first.ok()) << first.status();
  EXPECT_TRUE(first->succeeded());
  const auto second = client->call(create.request(), kLongTimeout);
  EXPECT_FALSE(second->succeeded());
  EXPECT_EQ(second->responses(0).response_range().kvs(0).value(), "v");
  const Txn nested = Txn()
                         .when(value_of("k") == "v", mod_revision_of("k") > 1, lease_of("k") != 1)
                         .then(op::txn(Txn().then(op::erase_prefix("k"))), op::get_prefix(""));
  const auto third = client->call(nested.request(), kLongTimeout);
  ASSERT_TRUE(third.ok()) << third.status();
  EXPECT_EQ(third->responses(1).response_range().count(), 0);
}

// CNC-02, CNC-03
TEST_P(Concurrency, MutexIsHeldByOneSession) {
  std::atomic<int> holders = 0;
  std::vector<std::thread> workers;
  for (int i = 0; i < 4; ++i)
    workers.emplace_back([&] {
      recipes::Session own = session();
      recipes::Mutex mutex(own, "lock");
      for (int round = 0; round < 5; ++round) {
        ASSERT_EQ(mutex.acquire(kLongTimeout), absl::OkStatus());
        EXPECT_EQ(holders.fetch_add(1), 0);
        EXPECT_TRUE(client->call(Txn().when(mutex.is_owner()).request(), kLongTimeout)->succeeded());
        holders.fetch_sub(1);
        ASSERT_EQ(mutex.release(kLongTimeout), absl::OkStatus());
      }
    });
  for (std::thread& worker : workers) worker.join();
  EXPECT_EQ(client->get_prefix("lock/", kLongTimeout)->count(), 0);
}

TEST_P(Concurrency, OnlyTheHolderOfAMutexIsItsOwner) {
  recipes::Session first = session(), second = session();
  recipes::Mutex held(first, "lock"), of_same_session(first, "lock"), of_other_session(second, "lock");
  const auto owns = [&](const recipes::Mutex& mutex) {
    return client->call(Txn().when(mutex.is_owner()).request(), kLongTimeout)->succeeded();
  };
  ASSERT_EQ(held.acquire(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(of_same_session.acquire(kLongTimeout).code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_FALSE(of_other_session.try_acquire(kLongTimeout).ok());
  EXPECT_FALSE(owns(of_other_session));
  EXPECT_TRUE(owns(held));
  ASSERT_EQ(held.release(kLongTimeout), absl::OkStatus());
  EXPECT_FALSE(owns(held));
  EXPECT_EQ(of_same_session.acquire(kLongTimeout), absl::OkStatus());
}

// CNC-01, CNC-02
TEST_P(Concurrency, MutexOfAnotherSession) {
  recipes::Session first = session();
  recipes::Session second = session();
  recipes::Mutex held(first, "lock");
  recipes::Mutex wanted(second, "lock");
  ASSERT_EQ(held.acquire(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(wanted.try_acquire(kLongTimeout).message(), "mutex: Locked by another session");
  EXPECT_EQ(wanted.acquire({.timeout = milliseconds(200)}), error(EtcdError::deadline_exceeded));
  EXPECT_EQ(client->get_prefix("lock/", kLongTimeout)->count(), 1) << "it no longer waits";
  ASSERT_EQ(first.close(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(wanted.acquire(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(first.wait_for_loss().code(), absl::StatusCode::kCancelled);
}

// CNC-04
TEST_P(Concurrency, ElectionHasOneLeader) {
  recipes::Session first = session();
  recipes::Session second = session();
  recipes::Election a(first, "e");
  recipes::Election b(second, "e");
  EXPECT_EQ(a.leader(kLongTimeout).status(), error(EtcdError::election_no_leader));
  EXPECT_EQ(a.proclaim("x", kLongTimeout), error(EtcdError::election_not_leader));
  recipes::LeaderObserver observer(*client, "e");
  ASSERT_EQ(a.campaign("a1", kLongTimeout), absl::OkStatus());
  std::thread successor([&] { EXPECT_EQ(b.campaign("b1", kLongTimeout), absl::OkStatus()); });
  EXPECT_EQ(observer.next(kLongTimeout)->kvs(0).value(), "a1");
  ASSERT_EQ(a.proclaim("a2", kLongTimeout), absl::OkStatus());
  ASSERT_EQ(a.proclaim("a3", kLongTimeout), absl::OkStatus());
  EXPECT_EQ(observer.next(kLongTimeout)->kvs(0).value(), "a2");
  EXPECT_EQ(observer.next(kLongTimeout)->kvs(0).value(), "a3");
  EXPECT_EQ(a.leader(kLongTimeout)->kvs(0).value(), "a3");
  ASSERT_EQ(a.resign(kLongTimeout), absl::OkStatus());
  successor.join();
  EXPECT_EQ(observer.next(kLongTimeout)->kvs(0).value(), "b1");
}

TEST_P(Concurrency, AnObserverCanBePolled) {
  recipes::Session own = session();
  recipes::Election election(own, "e");
  recipes::LeaderObserver observer(*client, "e");
  for (const char* value : {"first", "second"}) {
    ASSERT_TRUE(election.campaign(value, kLongTimeout).ok());
    const recipes::Deadline deadline(*client, kLongTimeout);
    auto leader = observer.next({.timeout = seconds(0)});
    while (!leader.ok() && client->get("e", deadline.left()).ok()) leader = observer.next({.timeout = seconds(0)});
    ASSERT_TRUE(leader.ok()) << leader.status();
    EXPECT_EQ(leader->kvs(0).value(), value);
  }
}

TEST_P(Concurrency, ACandidateWhoseSessionIsLostDoesNotLead) {
  recipes::Session first = session();
  recipes::Session second = session();
  recipes::Election a(first, "e");
  recipes::Election b(second, "e");
  ASSERT_EQ(a.campaign("a", kLongTimeout), absl::OkStatus());
  std::thread successor([&] { EXPECT_EQ(b.campaign("b", kLongTimeout), error(EtcdError::election_not_leader)); });
  while (client->get_prefix("e/", kLongTimeout)->count() < 2) std::this_thread::yield();
  EXPECT_EQ(second.close(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(a.resign(kLongTimeout), absl::OkStatus());
  successor.join();
}

TEST_P(Concurrency, ALeaseCompetesOnlyOnceForAName) {
  recipes::Session first = session();
  recipes::Session twin = *recipes::Session::open(*client, {.lease = first.lease()});
  recipes::Election a(first, "e");
  recipes::Election b(twin, "e");
  ASSERT_EQ(a.campaign("a", {.timeout = std::chrono::nanoseconds::max()}), absl::OkStatus());
  EXPECT_TRUE(absl::IsFailedPrecondition(b.campaign("b", kLongTimeout)));
  ASSERT_EQ(a.resign(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(b.campaign("b", kLongTimeout), absl::OkStatus());

  recipes::Mutex held(first, "lock");
  ASSERT_EQ(held.acquire(kLongTimeout), absl::OkStatus());
  ASSERT_EQ(first.close(kLongTimeout), absl::OkStatus());
  first = session();
  ASSERT_EQ(held.acquire(kLongTimeout), absl::OkStatus());
  EXPECT_TRUE(absl::IsFailedPrecondition(recipes::Mutex(first, "lock").acquire(kLongTimeout)));
}

// A deletion that has failed may be executed later. It must not delete the key of the next attempt.
TEST_P(Concurrency, AKeyIsNotUsedAgainAfterAFailure) {
  const CallOptions unreachable{.timeout = milliseconds(50), .endpoint = "127.0.0.1:1"};
  recipes::Session own = session();
  int64_t before = 0;
  {
    recipes::Mutex mutex(own, "lock");
    ASSERT_EQ(mutex.acquire(kLongTimeout), absl::OkStatus());
    before = mutex.revision();
    ASSERT_FALSE(mutex.release(unreachable).ok());
    EXPECT_FALSE(client->call(Txn().when(mutex.is_owner()).request(), kLongTimeout)->succeeded());
  }
  recipes::Mutex next(own, "lock");
  ASSERT_EQ(next.acquire(kLongTimeout), absl::OkStatus());
  EXPECT_GT(next.revision(), before);

  recipes::Election election(own, "e");
  ASSERT_EQ(election.campaign("a", kLongTimeout), absl::OkStatus());
  before = election.revision();
  ASSERT_FALSE(election.resign(unreachable).ok());
  ASSERT_EQ(election.campaign("a", kLongTimeout), absl::OkStatus());
  EXPECT_GT(election.revision(), before);
  ASSERT_FALSE(election.campaign("b", unreachable).ok());
  EXPECT_EQ(election.resign(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(client->get_prefix("e/", kLongTimeout)->count(), 0);
}

TEST_P(Concurrency, AKeyStaysWithItsLeaseWhenTheSessionIsReplaced) {
  recipes::Session own = session();
  const int64_t lease = own.lease();
  recipes::Election election(own, "e");
  ASSERT_EQ(election.campaign("a", kLongTimeout), absl::OkStatus());
  const recipes::Session former = std::exchange(own, session());
  ASSERT_EQ(election.proclaim("b", kLongTimeout), absl::OkStatus());
  EXPECT_EQ(election.leader(kLongTimeout)->kvs(0).lease(), lease);
  EXPECT_EQ(election.resign(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(election.leader(kLongTimeout).status(), error(EtcdError::election_no_leader));
}

TEST_P(Concurrency, ASessionHasALease) {
  EXPECT_EQ(recipes::Session::open(*client, {.lease = 77}, kLongTimeout).status(), error(EtcdError::lease_not_found));
  recipes::Session own = session();
  recipes::Mutex mutex(own, "lock");
  recipes::SharedMutex shared(own, "shared");
  const recipes::Session moved = std::move(own);
  EXPECT_TRUE(absl::IsFailedPrecondition(mutex.acquire(kLongTimeout)));
  EXPECT_TRUE(absl::IsFailedPrecondition(shared.acquire(kLongTimeout)));
  EXPECT_EQ(client->get_prefix("", kLongTimeout)->count(), 0);
}

TEST_P(Concurrency, AHeldLockEndsWithItsScope) {
  recipes::Session first = session(), second = session();
  recipes::Mutex mutex(first, "m"), rival(second, "m"), other(first, "other");
  {
    auto held = mutex.hold(seconds(30));
    ASSERT_TRUE(held.ok()) << held.status();
    const recipes::HeldLock moved = *std::move(held);
    EXPECT_TRUE(absl::IsFailedPrecondition(mutex.hold({}).status()));
    EXPECT_TRUE(absl::IsFailedPrecondition(rival.try_hold().status()));
    EXPECT_TRUE(client->commit(Txn().when(mutex.is_owner()))->succeeded());
  }
  EXPECT_EQ(client->get_prefix("m/")->count(), 0);

  // It releases only the acquisition that it was made for.
  auto early = mutex.hold();
  ASSERT_EQ(mutex.release(), absl::OkStatus());
  auto late = mutex.hold();
  EXPECT_EQ(early->release(), absl::OkStatus());
  EXPECT_TRUE(absl::IsDeadlineExceeded(rival.hold(milliseconds(50)).status()));
  late = other.hold();
  EXPECT_EQ(rival.hold(seconds(30)).status(), absl::OkStatus());

  recipes::SharedMutex reader(first, "s"), second_reader(second, "s"), writer(second, "s");
  {
    const auto one = reader.hold_shared(seconds(30)), two = second_reader.hold_shared();
    ASSERT_TRUE(one.ok() && two.ok());
    EXPECT_EQ(client->get_prefix("s/")->count(), 2);
  }
  EXPECT_EQ(writer.hold(seconds(30)).status(), absl::OkStatus());
  EXPECT_EQ(client->get_prefix("s/")->count(), 0);
}

// The session lives on, so nothing else would delete the keys.
TEST_P(Concurrency, AHeldLockIsReleasedAfterAnOutage) {
  auto first = recipes::Session::open(*client), second = recipes::Session::open(*client);
  ASSERT_TRUE(first.ok() && second.ok());
  recipes::Mutex mutex(*first, "m");
  recipes::SharedMutex shared(*first, "s");
  auto held = mutex.hold(), held_shared = shared.hold();
  ASSERT_TRUE(held.ok() && held_shared.ok());
  server->stop(SIGKILL);
  EXPECT_FALSE(held->release({.timeout = milliseconds(50)}).ok());
  EXPECT_FALSE(held_shared->release({.timeout = milliseconds(50)}).ok());
  server->start();
  EXPECT_EQ(recipes::Mutex(*second, "m").acquire(kLongTimeout), absl::OkStatus());
  EXPECT_EQ(shared.hold(kLongTimeout).status(), absl::OkStatus());
  EXPECT_EQ(first->check(), absl::OkStatus());
}

TEST_P(Concurrency, AHeldLockMayEndOnTheClientsThread) {
  recipes::Session first = session(), second = session();
  recipes::Mutex mutex(first, "m");
  std::optional held(mutex.hold());
  ASSERT_TRUE(held->ok());
  client->start(get_request("k"), {}, [&](const auto&) { held.reset(); });
  EXPECT_EQ(recipes::Mutex(second, "m").hold(kLongTimeout).status(), absl::OkStatus());
  EXPECT_EQ(mutex.hold(kLongTimeout).status(), absl::OkStatus());
}

// Every request of `hasty` times out, unless it has a timeout of its own.
TEST_P(Concurrency, TheDefaultTimeoutSparesWaits) {
  Client hasty = connect({.key_prefix = "app/", .request_timeout = std::chrono::nanoseconds(1)});
  auto own = recipes::Session::open(hasty, {}, kLongTimeout);
  ASSERT_TRUE(own.ok()) << own.status();
  auto watch = hasty.watch_prefix("m/", kLongTimeout);
  EXPECT_EQ(recipes::Mutex(*own, "m").acquire(), absl::OkStatus());
  EXPECT_EQ(recipes::Election(*own, "e").campaign("me"), absl::OkStatus());
  pb::WatchResponse response;
  EXPECT_TRUE(watch.next(response)) << watch.status();
  EXPECT_TRUE(absl::IsDeadlineExceeded(recipes::Mutex(*own, "n").try_acquire()));
}

// CNC-06
TEST_P(Concurrency, Barriers) {
  recipes::Barrier barrier(*client, "gate");
  ASSERT_TRUE(barrier.hold(kLongTimeout).ok());
  EXPECT_TRUE(absl::IsAlreadyExists(barrier.hold(kLongTimeout)));
  EXPECT_TRUE(absl::IsDeadlineExceeded(barrier.wait({.timeout = milliseconds(50)})));
  std::vector<std::jthread> workers(3);
  for (std::jthread& worker : workers)
    worker = std::jthread([&] { EXPECT_EQ(barrier.wait(kLongTimeout), absl::OkStatus()); });
  EXPECT_TRUE(barrier.release(kLongTimeout).ok());
  workers.clear();
  EXPECT_EQ(client->get_prefix("", kLongTimeout)->count(), 0);
}

// CNC-06
TEST_P(Concurrency, Queues) {
  recipes::Queue queue(*client, "q");
  std::string taken[2];
  std::vector<std::jthread> readers;
  for (std::string& own : taken)
    readers.emplace_back([&] {
      for (int i = 0; i < 3; ++i) own += queue.pop(kLongTimeout).value_or("?");
    });
  for (const char* value : {"a", "b", "c", "d", "e", "f"}) EXPECT_TRUE(queue.push(value, kLongTimeout).ok());
  readers.clear();
  std::string all;
  std::ranges::merge(taken[0], taken[1], std::back_inserter(all));
  EXPECT_EQ(all, "abcdef");

  recipes::PriorityQueue urgent(*client, "p");
  for (const auto& [value, priority] : {std::pair("b", 10), {"c", 10}, {"a", 9}})
    EXPECT_TRUE(urgent.push(value, priority, kLongTimeout).ok());
  EXPECT_EQ(client->get("p/00010/0000000000000001", kLongTimeout)->count(), 1);
  for (const char* value : {"a", "b", "c"}) EXPECT_EQ(urgent.pop(kLongTimeout).value_or("?"), value);
}

// CNC-06
TEST_P(Concurrency, SharedMutexHasReadersOrOneWriter) {
  recipes::Session own = session();
  recipes::SharedMutex first(own, "rw"), second(own, "rw"), writer(own, "rw");
  ASSERT_TRUE(first.acquire_shared(kLongTimeout).ok());
  ASSERT_TRUE(second.acquire_shared(kLongTimeout).ok());
  std::jthread waiting([&] {
    EXPECT_EQ(writer.acquire(kLongTimeout), absl::OkStatus());
    EXPECT_EQ(client->get_prefix("rw/read", kLongTimeout)->count(), 0);
  });
  while (client->get_prefix("rw/write", kLongTimeout).value().count() == 0) {
  }
  EXPECT_TRUE(second.release(kLongTimeout).ok());
  EXPECT_TRUE(first.release(kLongTimeout).ok());
  waiting.join();
  EXPECT_TRUE(absl::IsDeadlineExceeded(first.acquire_shared({.timeout = milliseconds(50)})));
  // The error is the same if the server notices the deadline first.
  for (int i = 1; i <= 200; ++i) {
    const absl::Status status = first.acquire_shared({.timeout = i * std::chrono::microseconds(20)});
    ASSERT_TRUE(absl::IsDeadlineExceeded(status)) << status;
  }
}

// CNC-05: no money is lost, and none is made.
TEST_P(Concurrency, StmIsAtomic) {
  for (const recipes::Isolation isolation :
       {recipes::Isolation::serializable_snapshot, recipes::Isolation::repeatable_reads}) {
    ASSERT_TRUE(client->put("a", "100", kLongTimeout).ok());
    ASSERT_TRUE(client->put("b", "100", kLongTimeout).ok());
    std::vector<std::thread> workers;
    for (int i = 0; i < 4; ++i)
      workers.emplace_back([&, i] {
        for (int round = 0; round < 10; ++round) {
          const auto moved = recipes::run_stm(*client,
                                              [&](recipes::Stm& stm) {
                                                const auto from = stm.get(i % 2 == 0 ? "a" : "b");
                                                const auto to = stm.get(i % 2 == 0 ? "b" : "a");
                                                if (!from.ok() || !to.ok())
                                                  return from.ok() ? to.status() : from.status();
                                                if (isolation == recipes::Isolation::serializable_snapshot) {
                                                  EXPECT_EQ(std::stoi(*from) + std::stoi(*to), 200);
                                                }
                                                stm.put(i % 2 == 0 ? "a" : "b", std::to_string(std::stoi(*from) - 1));
                                                stm.put(i % 2 == 0 ? "b" : "a", std::to_string(std::stoi(*to) + 1));
                                                return absl::OkStatus();
                                              },
                                              {.isolation = isolation, .call = kLongTimeout});
          ASSERT_TRUE(moved.ok()) << moved.status();
        }
      });
    for (std::thread& worker : workers) worker.join();
    EXPECT_EQ(client->get("a", kLongTimeout)->kvs(0).value(), "100");
    EXPECT_EQ(client->get("b", kLongTimeout)->kvs(0).value(), "100");
  }
}

TEST_P(Concurrency, StmBeginsAgainAfterACompaction) {
  int attempts = 0;
  const auto read_two = [&](recipes::Stm& stm) {
    EXPECT_TRUE(stm.get("a").ok());
    if (++attempts == 1) {
      pb::CompactionRequest compaction;
      compaction.set_revision(client->put("c", "", kLongTimeout)->header().revision());
      EXPECT_TRUE(client->call(compaction, kLongTimeout).ok());
    }
    return stm.get("b").status();
  };
  EXPECT_EQ(recipes::run_stm(*client, read_two, {.call = kLongTimeout}).status(), absl::OkStatus());
  EXPECT_EQ(attempts, 2);
}

TEST_P(Concurrency, StmCommitsNothingAfterAFailedRead) {
  const auto careless = [](recipes::Stm& stm) {
    stm.put("a", stm.get(std::string(3'000'000, 'k')).value_or("default"));
    return absl::OkStatus();
  };
  EXPECT_FALSE(recipes::run_stm(*client, careless, {.call = kLongTimeout}).ok());
  EXPECT_EQ(client->get("a", kLongTimeout)->count(), 0);
}

TEST(Recipes, AnIncompleteResponseIsAnError) {
  Client client(std::make_unique<ScriptedTransport>([](FakeCall& call) { finish_with(call, pb::TxnResponse()); }), {});
  EXPECT_TRUE(absl::IsInternal(recipes::Kubernetes(client).put("k", "v", 1).status()));
  EXPECT_TRUE(absl::IsInternal(recipes::run_stm(client, [](auto& stm) { return stm.get("k").status(); }).status()));
}

TEST(Recipes, ALockIsAcquiredAlthoughAnAbandonedAttemptRemovesTheKey) {
  const auto script = [txns = 0](FakeCall& call) mutable {
    pb::LeaseGrantResponse lease;
    lease.set_id(7);
    lease.set_ttl(600);
    if (call.head.path.ends_with("/LeaseKeepAlive")) return call.respond(lease);  // it has the same fields
    if (!call.head.path.ends_with("/Txn")) return finish_with(call, lease);
    pb::TxnResponse txn;  // the key exists, is gone, and is put anew
    txn.set_succeeded(++txns > 2);
    txn.mutable_header()->set_revision(txns + 1);
    if (txns != 2) txn.add_responses()->mutable_response_range()->add_kvs()->set_create_revision(txns + 1);
    finish_with(call, txn);
  };
  Client client(std::make_unique<ScriptedTransport>(script), {});
  auto session = recipes::Session::open(client, {}, kLongTimeout);
  ASSERT_TRUE(session.ok()) << session.status();
  recipes::Mutex mutex(*session, "lock");
  EXPECT_EQ(mutex.acquire(kLongTimeout), absl::OkStatus());
}

Coroutine<absl::Status> put_and_get(Client& client, std::string key) {
  pb::PutRequest put;
  put.set_key(key);
  put.set_value(key);
  const auto stored = co_await async(client, put, kLongTimeout);
  if (!stored.ok()) co_return stored.status();
  pb::RangeRequest get;
  get.set_key(key);
  const auto found = co_await async(client, get);
  if (!found.ok()) co_return found.status();
  co_return found->kvs(0).value() == key ? absl::OkStatus() : absl::InternalError(key);
}

// Counts the events up to the one of `last`.
Coroutine<int> count_events(Stream<pb::WatchResponse>& watch, std::string last) {
  int count = 0;
  pb::WatchResponse response;
  while (true) {
    const bool more = co_await next(watch, response);
    if (!more) co_return count;
    for (const mvccpb::Event& event : response.events()) {
      ++count;
      if (event.kv().key() == last) co_return count;
    }
  }
}

// Awaits two coroutines that run at the same time.
Coroutine<absl::Status> put_two(Client& client) {
  auto first = put_and_get(client, "co/1");
  auto second = put_and_get(client, "co/2");
  absl::Status status = co_await std::move(first);
  status.Update(co_await std::move(second));
  co_return status;
}

// The cache resumes it, and is destroyed from within that call.
Coroutine<absl::Status> own_recipes(Client& client, int64_t lease) {
  auto cache = recipes::Cache::open(client, "co/", {}, kLongTimeout);
  const recipes::LeaderObserver observer(client, "e");
  auto watch = cache.value().watch(watch_prefix("co/"));
  pb::WatchResponse response;
  const bool more = co_await next(watch, response);
  EXPECT_TRUE(more);
  EXPECT_EQ(client.endpoints().size(), 1);
  co_return client.keep_alive(lease).status();
}

TEST_P(Concurrency, CoroutinesMayDoAllThatNeedsNoServer) {
  const recipes::Session own = session();
  auto running = own_recipes(*client, own.lease());
  EXPECT_TRUE(client->put("co/1", "", kLongTimeout).ok());
  EXPECT_EQ(running.wait(), absl::OkStatus());
}

TEST_P(Concurrency, CoroutinesNeedNoThreads) {
  pb::WatchCreateRequest request;
  request.set_key("co/");
  request.set_range_end(prefix_end("co/"));
  auto watch = client->watch(request, kLongTimeout);
  Coroutine<int> events = count_events(watch, "co/last");
  EXPECT_EQ(put_two(*client).wait(), absl::OkStatus());
  std::vector<Coroutine<absl::Status>> running;
  for (int i = 0; i < 1000; ++i) running.push_back(put_and_get(*client, "co/many/" + std::to_string(i)));
  for (auto& one : running) EXPECT_EQ(one.wait(), absl::OkStatus());
  ASSERT_TRUE(client->put("co/last", "", kLongTimeout).ok());
  EXPECT_EQ(events.wait(), 1003);
}

}  // namespace
}  // namespace holdfast::client
