// Tests leasing and the classes below it in cases that real servers don't produce on demand.
#include "client/leasing.h"

#include <gtest/gtest.h>

#include "client/async_naming.h"
#include "client/txn.h"
#include "test/client/client/fake_transport.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

struct Scripted : testing::Test {
  // The newest open call of a method, or null.
  FakeCall* pending(std::string_view method) {
    transport.run();
    FakeCall* found = nullptr;
    for (const auto& call : transport.servers["a"].calls)
      if (call->open() && call->head.path.ends_with(method)) found = call.get();
    return found;
  }
  template <class Response>
  void respond(std::string_view method, Response response, int64_t revision) {
    FakeCall* call = pending(method);
    ASSERT_NE(call, nullptr) << method;
    response.mutable_header()->set_revision(revision);
    call->respond(response);
    if (call->half_closed) call->end(absl::OkStatus());
    transport.run();
  }
  template <class Response>
  void respond_to_lease(std::string_view method, int64_t id, int64_t ttl) {
    Response response;
    response.set_id(id);
    response.set_ttl(ttl);
    respond(method, response, 1);
  }
  void create_watch() {
    pb::WatchResponse created;
    created.set_created(true);
    respond("/Watch", created, 1);
  }

  FakeTransport transport;
  AsyncClient client{transport, {.endpoints = {"a"}}};
};

// CNC-10. The first renewal gets its response 3 s after it was sent.
struct Claims : Scripted {
  Claims() {
    respond_to_lease<pb::LeaseGrantResponse>("/LeaseGrant", 7, 60);
    create_watch();
    transport.clock.advance(seconds(3));
    respond_to_lease<pb::LeaseKeepAliveResponse>("/LeaseKeepAlive", 7, 60);
  }
  // Starts a read, and returns whether it was served from memory.
  bool is_cached() {
    const auto responded = std::make_shared<bool>(false);
    leasing.unary({path_of<pb::RangeRequest>, Retry::always, serialize_small(op::get("k").request_range())}, {},
                  [responded](const absl::Status& status, std::string_view) { *responded = status.ok(); });
    transport.run();
    return *responded;
  }
  void grant_claim(int64_t revision) {
    pb::TxnResponse response;
    response.set_succeeded(true);
    response.add_responses()->mutable_response_range();
    response.add_responses()->mutable_response_put();
    respond("/Txn", response, revision);
  }

  Leasing leasing{client, {.prefix = "claims/"}};
};

TEST_F(Claims, EndWhenTheLeaseMayHaveExpired) {
  EXPECT_FALSE(is_cached());
  grant_claim(5);
  transport.pass(seconds(56));
  EXPECT_TRUE(is_cached());
  transport.pass(seconds(1));
  EXPECT_FALSE(is_cached());
}

TEST_F(Claims, CanBeRevokedBeforeTheirResponseArrives) {
  EXPECT_FALSE(is_cached());
  pb::WatchResponse revoked;
  mvccpb::KeyValue& claim = *revoked.add_events()->mutable_kv();
  claim.set_key("claims/k");
  claim.set_value("REVOKE");
  claim.set_lease(7);
  respond("/Watch", revoked, 6);
  EXPECT_EQ(pending("/Txn")->request<pb::TxnRequest>().success(0).request_delete_range().key(), "claims/k");
  respond("/Txn", pb::TxnResponse(), 7);
  grant_claim(5);
  EXPECT_FALSE(is_cached());
}

TEST_F(Claims, PauseForAWriterThatKeepsFindingNewOnes) {
  const auto erase = op::erase_prefix("m/").request_delete_range();
  const auto write =
      leasing.unary({path_of<pb::DeleteRangeRequest>, Retry::if_not_sent, serialize_small(erase)}, {}, nullptr);
  pb::TxnResponse conflict;
  conflict.add_responses();
  respond("/Txn", conflict, 4);
  EXPECT_EQ(pending("/Put"), nullptr);
  respond("/Txn", conflict, 5);
  write->cancel();
  ASSERT_NE(pending("/Put"), nullptr);
  pb::WatchResponse signal;
  signal.add_events()->mutable_kv()->set_key(pending("/Put")->request<pb::PutRequest>().key());
  respond("/Watch", signal, 6);
  EXPECT_FALSE(is_cached());
  EXPECT_EQ(pending("/Txn"), nullptr);
  transport.pass(seconds(3));
  EXPECT_FALSE(is_cached());
  EXPECT_NE(pending("/Txn"), nullptr);
}

TEST_F(Claims, CoverWritesInDeeplyNestedTransactions) {
  EXPECT_FALSE(is_cached());
  grant_claim(5);
  pb::TxnRequest txn, *inner = &txn;
  pb::TxnResponse response, *inner_response = &response;
  for (int depth = 0; depth < 60; ++depth) {
    inner = inner->add_success()->mutable_request_txn();
    inner_response = inner_response->add_responses()->mutable_response_txn();
  }
  *inner->add_success() = op::put("k", "v");
  leasing.unary({path_of<pb::TxnRequest>, Retry::if_not_sent, serialize_small(txn)}, {}, nullptr);
  EXPECT_FALSE(is_cached());
  EXPECT_EQ(parse_response(serialize_small(response), response), absl::OkStatus());
}

TEST_F(Claims, StopAWriteThatArrivesAfterItsTimeout) {
  EXPECT_FALSE(is_cached());
  grant_claim(5);
  leasing.unary({path_of<pb::PutRequest>, Retry::if_not_sent, serialize_small(op::put("k", "v").request_put())},
                {.timeout = seconds(1)}, nullptr);
  EXPECT_EQ(pending("/Txn")->request<pb::TxnRequest>().compare(0).DebugString(),
            (mod_revision_of("claims/k") < 6).DebugString());
  transport.pass(seconds(2));
  EXPECT_FALSE(is_cached());
  EXPECT_EQ(pending("/Txn")->request<pb::TxnRequest>().success(1).request_put().key(), "claims/k");
}

// CNC-11
TEST_F(Scripted, RegistrationSurvivesItsLease) {
  const Registration registration(client, "web", {"a:1"}, 60, [](const absl::Status&) {});
  for (const int64_t lease : {7, 8}) {
    respond_to_lease<pb::LeaseGrantResponse>("/LeaseGrant", lease, 60);
    ASSERT_NE(pending("/Put"), nullptr);
    EXPECT_EQ(pending("/Put")->request<pb::PutRequest>().lease(), lease);
    respond_to_lease<pb::LeaseKeepAliveResponse>("/LeaseKeepAlive", lease, 0);
    transport.pass(seconds(4));
  }
}

TEST_F(Scripted, ResolverReadsPagesOfOneRevisionAndAgainAfterACompaction) {
  const Resolver resolver(client, "web", [](const absl::Status&) {});
  pb::RangeResponse page;
  page.add_kvs()->set_key("web/1");
  page.mutable_kvs(0)->set_value(R"({"Addr":"a:1"})");
  page.set_more(true);
  respond("/Range", page, 5);
  EXPECT_EQ(pending("/Range")->request<pb::RangeRequest>().revision(), 5);
  respond("/Range", pb::RangeResponse(), 8);
  EXPECT_EQ(pending("/Watch")->request<pb::WatchRequest>().create_request().start_revision(), 6);
  create_watch();
  pb::WatchResponse compacted;
  compacted.set_canceled(true);
  compacted.set_compact_revision(8);
  respond("/Watch", compacted, 8);
  transport.pass(seconds(1));
  EXPECT_EQ(resolver.endpoints().size(), 1);
  respond("/Range", pb::RangeResponse(), 9);
  EXPECT_TRUE(resolver.endpoints().empty());
}

}  // namespace
}  // namespace holdfast::client
