#include "server/v3_server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "fmt/format.h"
#include "test/foundation/limits/fake_requester.h"
#include "test/member/server/server_world.h"

namespace holdfast::server {
namespace {

namespace pb = etcdserverpb;
using testing::ElementsAre;
using testing::HasSubstr;

class V3ServerTest : public testing::Test {
 protected:
  absl::StatusOr<pb::RangeResponse> range(const pb::RangeRequest& request) { return server.range(request); }
  absl::StatusOr<pb::PutResponse> put(const std::string& bytes) {
    Reply<pb::PutResponse> reply;
    v3.put(w.context(), *api::parse_put(bytes), reply.done());
    w.world.run_ready();
    return reply.get();
  }
  absl::StatusOr<pb::PutResponse> put(const pb::PutRequest& request) { return put(request.SerializeAsString()); }
  V3World w;
  ServerWorld server{w};
  V3Server& v3 = server.v3;
  limits::FakeRequester client;
};

TEST_F(V3ServerTest, RangeOfOneKey) {
  w.put("a", "1");
  w.put("b", "2");
  pb::RangeRequest request;
  request.set_key("a");
  auto response = range(request);
  ASSERT_TRUE(response.ok()) << response.status();
  // GEN-05, KV-09: the store's revision, not the key's.
  EXPECT_EQ(response->header().cluster_id(), 0xdefu);
  EXPECT_EQ(response->header().member_id(), 0xabcu);
  EXPECT_EQ(response->header().raft_term(), 7u);
  EXPECT_EQ(response->header().revision(), 3);
  ASSERT_EQ(response->kvs_size(), 1);
  EXPECT_EQ(response->kvs(0).key(), "a");
  EXPECT_EQ(response->kvs(0).value(), "1");
  EXPECT_EQ(response->kvs(0).create_revision(), 2);
  EXPECT_EQ(response->kvs(0).version(), 1);
  EXPECT_EQ(response->count(), 1);
  EXPECT_FALSE(response->more());
  EXPECT_EQ(w.reader.reads, 1);  // KV-13
  EXPECT_EQ(w.metrics.value("etcd_server_request_duration_seconds{type=Range,success=true,}"),
            1);                                                                        // MET-08
  EXPECT_EQ(w.metrics.value("etcd_server_range_duration_seconds{success=true,}"), 1);  // MET-09
}

TEST_F(V3ServerTest, RangeIsWrittenAsGoWritesIt) {
  w.put("k", "v");
  pb::RangeRequest request = all_keys();
  request.set_serializable(true);
  const std::string bytes = request.SerializeAsString();
  std::string result;
  v3.range(w.context(), *api::parse_range(bytes), client,
           [&](absl::StatusOr<api::EncodedResponse>&& a) { result = a->bytes; });
  pb::RangeResponse response;
  ASSERT_TRUE(response.ParseFromString(result));
  EXPECT_EQ(response.SerializeAsString(), result);  // same order of fields, nothing superfluous
  EXPECT_EQ(w.reader.reads, 0);                     // RD-08
}

TEST_F(V3ServerTest, LimitCountAndMore) {  // KV-04, KV-05
  for (const char* key : {"a", "b", "c", "d"}) w.put(key, "x");
  pb::RangeRequest request = all_keys();
  request.set_limit(3);
  auto response = range(request);
  ASSERT_TRUE(response.ok());
  EXPECT_EQ(response->kvs_size(), 3);
  EXPECT_TRUE(response->more());
  EXPECT_EQ(response->count(), 4);
  request.set_limit(4);
  EXPECT_FALSE(range(request)->more());
  request.set_limit(std::numeric_limits<int64_t>::max());
  EXPECT_EQ(range(request)->kvs_size(), 4);
}

TEST_F(V3ServerTest, CountOnlyAndKeysOnly) {  // KV-06, KV-07
  w.put("a", "x");
  w.put("b", "x");
  pb::RangeRequest request = all_keys();
  request.set_count_only(true);
  request.set_limit(1);
  auto response = range(request);
  EXPECT_EQ(response->kvs_size(), 0);
  EXPECT_EQ(response->count(), 2);
  EXPECT_FALSE(response->more());
  request.set_count_only(false);
  request.set_keys_only(true);
  response = range(request);
  ASSERT_EQ(response->kvs_size(), 1);
  EXPECT_EQ(response->kvs(0).key(), "a");
  EXPECT_EQ(response->kvs(0).value(), "");
  EXPECT_EQ(response->kvs(0).mod_revision(), 2);
  EXPECT_TRUE(response->more());
}

TEST_F(V3ServerTest, RangeErrors) {
  w.put("a", "1");
  pb::RangeRequest request;
  EXPECT_TRUE(is(range(request).status(), EtcdError::empty_key));  // KV-01
  request.set_key("a");
  request.set_sort_order(static_cast<pb::RangeRequest::SortOrder>(9));
  EXPECT_TRUE(is(range(request).status(), EtcdError::invalid_sort_option));  // KV-10
  request.set_sort_order(pb::RangeRequest::NONE);
  request.set_sort_target(static_cast<pb::RangeRequest::SortTarget>(-1));
  EXPECT_TRUE(is(range(request).status(), EtcdError::invalid_sort_option));
  request.set_sort_target(pb::RangeRequest::KEY);
  EXPECT_EQ(w.reader.reads, 0);
  request.set_revision(99);
  EXPECT_TRUE(is(range(request).status(), EtcdError::future_rev));  // KV-08
  ASSERT_TRUE(w.member.store_now->compact(Revision(2), {}).ok());
  w.put("a", "2");
  request.set_revision(1);
  EXPECT_TRUE(is(range(request).status(), EtcdError::compacted));
  w.reader.set(error(EtcdError::leader_changed));
  request.set_revision(0);
  EXPECT_TRUE(is(range(request).status(), EtcdError::leader_changed));  // RD-04
  EXPECT_EQ(w.metrics.value("etcd_server_request_duration_seconds{type=Range,success=false,}"), 3);
}

TEST_F(V3ServerTest, CancelledRangeStops) {  // KV-15
  w.put("a", "1");
  pb::RangeRequest request;
  request.set_key("a");
  client.leave();
  auto response = server.range(request, client);
  EXPECT_EQ(response.status().code(), absl::StatusCode::kCancelled);
}

// A read of many keys continues on a separate thread, so that it doesn't block small requests; a short read runs
// inline.
TEST_F(V3ServerTest, LongReadsMoveOffTheCallingThread) {
  for (int i = 0; i < 2 * int{Thresholds().short_read_steps}; ++i) w.put(fmt::format("k{:06}", i), "v");
  ManualExecutor readers{w.world.clock};
  ServerWorld threaded(w, {.readers = {&readers}});
  pb::RangeRequest all = all_keys();
  all.set_serializable(true);
  std::deque<std::string> requests;  // must live until the response
  const auto ask = [&](const pb::RangeRequest& request, const limits::Requester& who = limits::kOwnRequest) {
    Reply<pb::RangeResponse> reply;
    threaded.v3.range(w.context(), *api::parse_range(requests.emplace_back(request.SerializeAsString())), who,
                      reply.done());
    return reply;
  };

  const auto whole = ask(all);
  EXPECT_FALSE(whole.arrived());
  EXPECT_EQ(readers.waiting(), 1u);
  pb::RangeRequest page = all;
  page.set_limit(100);
  EXPECT_TRUE(ask(page).arrived());
  pb::RangeRequest one;
  one.set_key("k000007");
  one.set_serializable(true);
  EXPECT_TRUE(ask(one).arrived());
  ASSERT_TRUE(readers.run_one());
  EXPECT_FALSE(whole.arrived()) << "answered where it was asked";
  w.world.run_ready();
  EXPECT_EQ(whole.get().value().kvs_size(), 2 * int{Thresholds().short_read_steps});
  EXPECT_EQ(w.metrics.value("etcd_server_request_duration_seconds{type=Range,success=true,}"), 3);

  // KV-15: that thread checks for cancellation too. Sorted and linearizable reads take the same path.
  const auto cancelled = ask(all, client);
  client.leave();
  pb::RangeRequest sorted = all_keys();
  sorted.set_sort_target(pb::RangeRequest::MOD);
  sorted.set_sort_order(pb::RangeRequest::DESCEND);
  const auto newest = ask(sorted);
  w.world.run_ready();  // its read index
  while (readers.run_one()) {
  }
  w.world.run_ready();
  EXPECT_EQ(cancelled.get().status().code(), absl::StatusCode::kCancelled);
  EXPECT_EQ(newest.get().value().kvs(0).key(), fmt::format("k{:06}", 2 * int{Thresholds().short_read_steps} - 1));

  auto txn = std::make_unique<pb::TxnRequest>();
  *txn->add_success()->mutable_request_range() = all;
  const std::string bytes = txn->SerializeAsString();
  Reply<pb::TxnResponse> reply;
  threaded.v3.txn(w.context(), std::move(txn), bytes, limits::kOwnRequest, reply.done());
  EXPECT_FALSE(reply.arrived());
  ASSERT_TRUE(readers.run_one());
  w.world.run_ready();
  EXPECT_EQ(reply.get().value().responses(0).response_range().kvs_size(), 2 * int{Thresholds().short_read_steps});
}

TEST_F(V3ServerTest, SlowReadIsLoggedWithoutValues) {  // RD-11
  w.put("a", "secret");
  w.reader.set(absl::OkStatus());
  pb::RangeRequest request;
  request.set_key("a");
  const std::string bytes = request.SerializeAsString();
  v3.range(w.context(), *api::parse_range(bytes), client, [](absl::StatusOr<api::EncodedResponse>&&) {});
  w.world.clock.advance(std::chrono::milliseconds(150));  // the read index took that long
  w.world.run_ready();
  ASSERT_FALSE(w.log.lines().empty());
  EXPECT_THAT(w.log.lines().back(), HasSubstr("apply request took too long took=\"150ms\""));
  EXPECT_THAT(w.log.lines().back(), HasSubstr("expected-duration=\"100ms\""));
  EXPECT_EQ(w.metrics.value("etcd_server_slow_apply_total{}"), 1);
}

TEST_F(V3ServerTest, PutProposesTheOriginalBytes) {
  pb::PutRequest request;
  request.set_key("k");
  request.set_value("v");
  std::string bytes = request.SerializeAsString();
  bytes += std::string("\xa0\x06\x01", 3);  // a field that we don't know stays in the entry
  EXPECT_EQ(put(bytes).value().header().revision(), 2);
  ASSERT_EQ(w.proposer.proposals.size(), 1u);
  EXPECT_EQ(w.proposer.proposals[0].command, api::Command::put);
  EXPECT_EQ(w.proposer.proposals[0].request, bytes);
}

TEST_F(V3ServerTest, PutChecks) {
  pb::PutRequest request;
  request.set_value("v");
  EXPECT_TRUE(is(put(request).status(), EtcdError::empty_key));  // KV-01
  request.set_key("k");
  request.set_ignore_value(true);
  EXPECT_TRUE(is(put(request).status(), EtcdError::value_provided));  // KV-23
  request.set_ignore_value(false);
  request.set_ignore_lease(true);
  request.set_lease(1);
  EXPECT_TRUE(is(put(request).status(), EtcdError::lease_provided));  // KV-24
  EXPECT_TRUE(w.proposer.proposals.empty());
}

TEST_F(V3ServerTest, PutsStayOutOfTheLogDuringTheAlarm) {  // MNT-03
  w.member.alarms_now.push_back({MemberId(0xfff), apply::AlarmType::nospace});
  pb::PutRequest request;
  request.set_key("k");
  EXPECT_TRUE(is(put(request).status(), EtcdError::no_space));
  EXPECT_TRUE(w.proposer.proposals.empty());
}

TEST_F(V3ServerTest, PhysicalCompactionWaitsAndCommits) {  // KV-29, KV-31
  w.put("a", "1");
  auto barrier = std::make_shared<FakeBarrier>();
  w.proposer.next = std::make_unique<apply::Result>();
  w.proposer.next->response = std::make_unique<pb::CompactionResponse>();
  w.proposer.next->compaction = barrier;
  pb::CompactionRequest request;
  request.set_revision(2);
  request.set_physical(true);
  Reply<pb::CompactionResponse> reply;
  v3.compact(w.context(), request, request.SerializeAsString(), reply.done());
  w.world.run_ready();
  EXPECT_TRUE(barrier->awaited());
  EXPECT_FALSE(reply.arrived());
  barrier->open();
  w.world.run_ready();
  ASSERT_TRUE(reply.arrived());
  EXPECT_EQ(w.member.commits, 1);
  EXPECT_EQ(reply.get().value().header().revision(), 2);
}

TEST_F(V3ServerTest, AnInterruptedPhysicalCompactionFails) {  // KV-29
  auto barrier = std::make_shared<FakeBarrier>();
  barrier->is_abandoned = true;
  w.proposer.next = std::make_unique<apply::Result>();
  w.proposer.next->compaction = barrier;
  pb::CompactionRequest request;
  request.set_physical(true);
  Reply<pb::CompactionResponse> reply;
  v3.compact(w.context(), request, request.SerializeAsString(), reply.done());
  w.world.run_ready();
  barrier->open();
  w.world.run_ready();
  EXPECT_TRUE(absl::IsUnavailable(reply.get().status()));
}

TEST_F(V3ServerTest, CompactedErrorAlsoWaitsForTheBarrier) {  // KV-29
  auto barrier = std::make_shared<FakeBarrier>();
  w.proposer.next = std::make_unique<apply::Result>();
  w.proposer.next->status = error(EtcdError::compacted);
  w.proposer.next->compaction = barrier;
  pb::CompactionRequest request;
  request.set_physical(true);
  Reply<pb::CompactionResponse> reply;
  v3.compact(w.context(), request, request.SerializeAsString(), reply.done());
  w.world.run_ready();
  EXPECT_FALSE(reply.arrived());
  barrier->open();
  w.world.run_ready();
  EXPECT_TRUE(is(reply.get().status(), EtcdError::compacted));
}

TEST_F(V3ServerTest, LeaseIdIsChosenAndAppended) {  // LEA-01
  pb::LeaseGrantRequest request;
  request.set_ttl(10);
  Reply<pb::LeaseGrantResponse> reply;
  v3.grant(w.context(), request, request.SerializeAsString(), reply.done());
  w.world.run_ready();
  EXPECT_GT(reply.get().value().id(), 0);
  EXPECT_EQ(reply.get().value().ttl(), 10);
  request.set_id(-5);
  const std::string bytes = request.SerializeAsString();
  v3.grant(w.context(), request, bytes, reply.done());
  w.world.run_ready();
  EXPECT_EQ(reply.get().value().id(), -5);
  EXPECT_EQ(w.proposer.proposals.back().request, bytes);
}

TEST_F(V3ServerTest, Status) {  // MNT-04, TRP-36
  w.put("a", "1");
  w.member.alarms_now = {{MemberId(5), apply::AlarmType::nospace}};
  w.member.leader_id = 0;
  Reply<pb::StatusResponse> reply;
  v3.status(w.context(), reply.done());
  const pb::StatusResponse s = reply.get().value();
  EXPECT_EQ(s.header().revision(), 2);
  EXPECT_EQ(s.version(), "3.7.5");
  EXPECT_EQ(s.raftindex(), 12u);
  EXPECT_EQ(s.raftappliedindex(), 11u);
  EXPECT_EQ(s.raftterm(), 7u);
  EXPECT_EQ(s.dbsize(), 8192);
  EXPECT_EQ(s.dbsizeinuse(), 4096);
  EXPECT_EQ(s.storageversion(), "3.7.0");
  EXPECT_EQ(s.dbsizequota(), int64_t{2} << 30);
  EXPECT_TRUE(s.has_downgradeinfo());
  EXPECT_THAT(s.errors(), ElementsAre("etcdserver: no leader", "memberID:5 alarm:NOSPACE"));
}

TEST_F(V3ServerTest, MemberList) {  // CLU-10, GEN-06, VD-06, RD-09, TRP-36
  std::optional<pb::MemberListResponse> list;
  const auto take = [&](const absl::StatusOr<std::string>& r) {
    list = parse_reply<pb::MemberListResponse>(r).value();
  };
  v3.member_list(w.context(), api::Consistency::local, take);
  ASSERT_NE(list, std::nullopt);
  EXPECT_EQ(w.reader.reads, 0);
  EXPECT_EQ(list->header().revision(), 0);
  EXPECT_EQ(list->header().member_id(), 0xabcu);
  ASSERT_EQ(list->members_size(), 2);
  EXPECT_EQ(list->members(0).name(), "one");
  EXPECT_EQ(list->members(0).clienturls(0), "http://c1");
  EXPECT_TRUE(list->members(1).islearner());
  list.reset();
  v3.member_list(w.context(), api::Consistency::linearizable, take);
  w.world.run_ready();
  EXPECT_EQ(w.reader.reads, 1);
  EXPECT_NE(list, std::nullopt);
}

TEST_F(V3ServerTest, HealthReadNeedsNoKey) {  // HTTP-04
  absl::Status status = absl::UnknownError("none");
  v3.health_read(w.context(), api::Consistency::local, [&](const absl::Status& s) { status = s; });
  EXPECT_TRUE(status.ok());
  w.reader.set(error(EtcdError::timeout));
  v3.health_read(w.context(), api::Consistency::linearizable, [&](const absl::Status& s) { status = s; });
  w.world.run_ready();
  EXPECT_TRUE(is(status, EtcdError::timeout));
}

TEST_F(V3ServerTest, HashAndDefragment) {  // MNT-06, MNT-07, VD-05
  w.put("a", "1");
  Reply<pb::HashKVResponse> now, future;
  Reply<pb::HashResponse> whole;
  v3.hash_kv(w.context(), client, Revision(0), now.done());
  v3.hash_kv(w.context(), client, Revision(9), future.done());
  v3.hash(w.context(), client, whole.done());
  w.world.run_ready();
  EXPECT_EQ(now.get().value().hash_revision(), 2);
  EXPECT_EQ(now.get().value().compact_revision(), -1);
  EXPECT_EQ(now.get().value().header().revision(), 2);
  EXPECT_TRUE(is(future.get().status(), EtcdError::future_rev));
  EXPECT_EQ(whole.get().value().hash(), 42u);
  EXPECT_EQ(whole.get().value().header().revision(), 5);
}

// Calls wait while one runs. They share the next run, unless their clients have gone.
TEST_F(V3ServerTest, EqualCallsShareARun) {
  w.put("a", "1");
  int response_count = 0;
  const auto hash = [&](const limits::Requester& client, int revision) {
    v3.hash_kv(w.context(), client, Revision(revision),
               [&](const absl::StatusOr<std::string>& r) { response_count += r.ok(); });
  };
  for (int i = 0; i < 100; ++i) hash(limits::kOwnRequest, 0);
  for (int i = 0; i < 5; ++i) hash(client, 2);
  client.leave();
  w.world.run_ready();
  EXPECT_EQ(response_count, 100);
  EXPECT_EQ(w.member.hashes, 2);

  for (int i = 0; i < 500; ++i) v3.defragment(w.context(), client, [](const absl::StatusOr<std::string>&) {});
  w.world.run_ready();
  EXPECT_EQ(w.member.defragmentations, 0);
}

TEST_F(V3ServerTest, HostsTakeTurnsWithTheirRuns) {
  const limits::FakeRequester other("10.0.0.9");
  std::string response_count;
  for (int i = 0; i < 20; ++i) w.put("a", "1");
  for (int i = 1; i <= 20; ++i)
    v3.hash_kv(w.context(), i < 20 ? client : other, Revision(i), [&, i](const absl::StatusOr<std::string>& r) {
      response_count += !r.ok() ? '!' : i < 20 ? '.' : 'o';
    });
  w.world.run_ready();
  EXPECT_EQ(response_count, "..o" + std::string(17, '.'));
}

TEST_F(V3ServerTest, OpenSnapshotsAreLimited) {
  std::vector<std::unique_ptr<api::DatabaseSnapshot>> open;
  size_t refused = 0;
  const auto snapshot = [&](const limits::Requester& client) {
    v3.snapshot(w.context(), client, [&](absl::StatusOr<std::unique_ptr<api::DatabaseSnapshot>> s) {
      if (s.ok()) open.push_back(*std::move(s));
      refused += is(s.status(), EtcdError::too_many_requests);
    });
  };
  constexpr size_t kCalls = 70, kLimit = 64;
  for (size_t i = 0; i < kCalls; ++i) snapshot(client);
  w.world.run_ready();
  EXPECT_EQ(open.size(), kLimit);
  EXPECT_EQ(refused, kCalls - kLimit);
  EXPECT_EQ(w.member.snapshots, 2);  // opened for all of them
  EXPECT_EQ(open.back()->pressure(), api::DatabaseSnapshot::Pressure::none);
  open.clear();
  snapshot(client);
  w.world.run_ready();
  EXPECT_EQ(open.size(), 1u);
}

}  // namespace
}  // namespace holdfast::server
