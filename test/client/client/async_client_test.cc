#include "client/async_client.h"

#include <gtest/gtest.h>

#include <chrono>
#include <optional>

#include "client/async_naming.h"
#include "client/client.h"
#include "client/steps.h"
#include "test/client/client/fake_transport.h"

namespace holdfast::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

const absl::Status kNoLeader = error(EtcdError::no_leader);

struct Calls : testing::Test {
  void connect(Options options) { client.emplace(transport, std::move(options)); }
  void connect(std::vector<std::string> endpoints) { connect(Options{.endpoints = std::move(endpoints)}); }

  // Starts a call, and returns where its result will be.
  template <class Request>
  std::shared_ptr<std::optional<absl::StatusOr<ResponseTo<Request>>>> call(const Request& request,
                                                                           const CallOptions& options = {}) {
    auto result = std::make_shared<std::optional<absl::StatusOr<ResponseTo<Request>>>>();
    client->call(request, options, [result](absl::Status status, ResponseTo<Request> response) {
      if (status.ok())
        *result = std::move(response);
      else
        *result = status;
    });
    transport.run();
    return result;
  }
  FakeServer& server(const std::string& endpoint) { return transport.servers[endpoint]; }

  FakeTransport transport;
  std::optional<AsyncClient> client;
};

// CLI-05
TEST_F(Calls, HaveVersionAndMetadata) {
  connect({"a"});
  const auto put = call(pb::PutRequest(), {.timeout = seconds(3), .endpoint = {}, .require_leader = true});
  FakeCall& seen = server("a").last();
  EXPECT_EQ(seen.head.path, "/etcdserverpb.KV/Put");
  EXPECT_EQ(seen.metadata("client-api-version"), "3.7");
  EXPECT_EQ(seen.metadata("hasleader"), "true");
  EXPECT_EQ(seen.head.timeout, seconds(3));
  EXPECT_TRUE(seen.half_closed);
  pb::PutResponse response;
  response.mutable_header()->set_revision(7);
  seen.respond(response);
  seen.end(absl::OkStatus());
  transport.run();
  ASSERT_TRUE(put->has_value() && (*put)->ok());
  EXPECT_EQ((**put)->header().revision(), 7);
}

TEST_F(Calls, NeedExactlyOneResponse) {
  connect({"a"});
  for (const int responses : {0, 2}) {
    const auto read = call(pb::RangeRequest());
    for (int i = 0; i < responses; ++i) server("a").last().respond(pb::RangeResponse());
    server("a").last().end(absl::OkStatus());
    transport.run();
    EXPECT_TRUE(absl::IsInternal(read->value().status())) << responses;
  }
}

TEST_F(Calls, GiveUpOnlyWhileTheyReachNobody) {
  connect({"a", "b"});
  std::optional<absl::Status> result;
  const auto read = [&] {
    result.reset();
    client->unary({.path = path_of<pb::RangeRequest>, .retry = Retry::always, .connect_timeout = seconds(10)}, {},
                  [&](const absl::Status& status, std::string_view) { result = status; });
  };
  server("a").stop();
  read();
  transport.pass(seconds(60));
  EXPECT_EQ(result, std::nullopt) << "b is slow";
  server("b").stop();
  transport.pass(seconds(9));
  EXPECT_EQ(result, std::nullopt);
  transport.pass(seconds(12));
  EXPECT_EQ(message(result.value()), "etcdclient: can't connect: connection refused");
}

// CLI-04
TEST_F(Calls, ReadsAreRetriedOnAnotherEndpoint) {
  connect({"a", "b"});
  const auto read = call(pb::RangeRequest());
  // The client connects to "b" when it needs a second connection.
  for (int i = 0; i < 2 && server("b").calls.empty(); ++i) {
    server("a").last().end(kNoLeader);
    transport.pass(seconds(1));
  }
  ASSERT_EQ(server("b").calls.size(), 1);
  server("b").last().respond(pb::RangeResponse());
  server("b").last().end(absl::OkStatus());
  transport.run();
  EXPECT_TRUE(read->has_value() && (*read)->ok());
}

// CLI-04: the server may have executed it.
TEST_F(Calls, WritesAreNotRetried) {
  connect({"a", "b"});
  const auto write = call(pb::PutRequest());
  server("a").stop();
  transport.pass(seconds(1));
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status().code(), absl::StatusCode::kUnavailable);
  EXPECT_TRUE(server("b").calls.empty());
}

// CLI-04
TEST_F(Calls, UnsentWritesAreRetried) {
  connect({"a"});
  const auto write = call(pb::PutRequest());
  server("a").last().end(make_status(absl::StatusCode::kUnavailable, "refused"), CallEvents::Sent::no);
  transport.pass(seconds(1));
  ASSERT_EQ(server("a").calls.size(), 2);
  server("a").last().end(error(EtcdError::no_space));
  transport.run();
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status(), error(EtcdError::no_space));
}

// CLI-03
TEST_F(Calls, EndAfterAHundredAttempts) {
  connect({"a"});
  const auto read = call(pb::RangeRequest());
  for (size_t i = 1; i <= 100; ++i) {
    ASSERT_EQ(server("a").calls.size(), i);
    server("a").last().end(kNoLeader);
    transport.pass(milliseconds(30));
  }
  EXPECT_EQ(server("a").calls.size(), 100);
  ASSERT_TRUE(read->has_value());
  EXPECT_EQ((*read)->status(), kNoLeader);
}

// CLI-01
TEST_F(Calls, WaitForAServer) {
  server("a").up = server("b").up = false;
  connect({"a", "b"});
  const auto write = call(pb::PutRequest());
  transport.pass(seconds(60));
  EXPECT_FALSE(write->has_value());
  server("b").up = true;
  transport.pass(seconds(4));
  EXPECT_EQ(server("b").calls.size(), 1);
}

TEST_F(Calls, DeadlineNamesTheConnectionError) {
  server("a").up = false;
  connect({"a"});
  const auto write = call(pb::PutRequest(), {.timeout = seconds(2)});
  transport.pass(milliseconds(1999));
  EXPECT_FALSE(write->has_value());
  transport.pass(milliseconds(1));
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status().code(), absl::StatusCode::kDeadlineExceeded);
  EXPECT_EQ((*write)->status().message(), "context deadline exceeded");
  EXPECT_EQ(connection_error((*write)->status()), "connection refused");
}

TEST_F(Calls, GoToAllEndpointsInTurn) {
  connect({"a", "b", "c"});
  for (int i = 0; i < 30; ++i) call(pb::RangeRequest());
  for (const char* endpoint : {"a", "b", "c"}) {
    EXPECT_EQ(server(endpoint).connections, 1) << endpoint;
    EXPECT_GE(server(endpoint).calls.size(), 9) << endpoint;
  }
}

TEST_F(Calls, OneCallNeedsOneConnection) {
  connect({"a", "b", "c"});
  call(pb::RangeRequest());
  EXPECT_EQ(server("a").connections + server("b").connections + server("c").connections, 1);
}

// CLI-18
TEST_F(Calls, CanNameTheirEndpoint) {
  connect({"a", "b"});
  for (int i = 0; i < 3; ++i) call(pb::StatusRequest(), {.timeout = {}, .endpoint = "other"});
  EXPECT_EQ(server("other").calls.size(), 3);
  EXPECT_EQ(server("other").connections, 1);
}

TEST_F(Calls, LogInElsewhereIfAMemberDoesNotRespond) {
  connect(Options{.endpoints = {"a", "b"}, .user = "root", .password = "secret"});
  const auto put = call(pb::PutRequest());
  ASSERT_EQ(server("a").calls.size(), 1);
  transport.pass(seconds(14));
  ASSERT_EQ(server("a").calls.size(), 2) << "the second attempt only began to connect to the other endpoint";
  EXPECT_FALSE(server("a").calls[0]->open());
  EXPECT_TRUE(server("a").calls[1]->open()) << "the timeout grows, because checking a password can be slow";
  transport.pass(seconds(1));
  ASSERT_EQ(server("b").calls.size(), 1);
  pb::AuthenticateResponse response;
  response.set_token("t");
  server("b").last().respond(response);
  server("b").last().end(absl::OkStatus());
  transport.run();
  EXPECT_EQ(server("b").last().head.path, "/etcdserverpb.KV/Put");
  EXPECT_EQ(server("b").last().metadata("token"), "t");
  EXPECT_FALSE(put->has_value());
}

TEST_F(Calls, LoadAPrefixElsewhereIfAMemberDoesNotRespond) {
  connect({"a", "b"});
  int loads = 0;
  PrefixFollower follower(*client, "p/",
                          {.on_load = [&](auto&) { ++loads; },
                           .on_change = [](auto&) {},
                           .on_error = [](const absl::Status& status) { ADD_FAILURE() << status; }});
  transport.pass(seconds(61));
  ASSERT_EQ(server("a").calls.size(), 2) << "the second attempt only began to connect to the other endpoint";
  EXPECT_FALSE(server("a").calls[0]->open());
  transport.pass(seconds(118));
  EXPECT_TRUE(server("a").calls[1]->open()) << "the timeout grows, because the link may be slow";
  transport.pass(seconds(3));
  ASSERT_EQ(server("b").calls.size(), 1);
  server("b").last().respond(pb::RangeResponse());
  server("b").last().end(absl::OkStatus());
  transport.pass(seconds(7200));
  EXPECT_EQ(loads, 1) << "the watch has no timeout";
  EXPECT_EQ(server("a").calls.size() + server("b").calls.size(), 4);
}

TEST_F(Calls, RepeatARegistrationThatGetsNoResponse) {
  connect({"a"});
  std::vector<absl::Status> reports;
  Registration registration(*client, "service", {.address = "host:1"}, /*ttl_seconds=*/3600,
                            [&](const absl::Status& status) { reports.push_back(status); });
  transport.run();
  pb::LeaseGrantResponse grant;
  grant.set_id(7);
  grant.set_ttl(3600);
  server("a").last().respond(grant);
  server("a").last().end(absl::OkStatus());
  transport.pass(seconds(1));
  pb::LeaseKeepAliveResponse renewal;
  renewal.set_id(7);
  renewal.set_ttl(3600);
  for (const auto& each : server("a").calls)
    if (each->head.path.ends_with("/LeaseKeepAlive")) each->respond(renewal);
  const size_t calls = server("a").calls.size();
  transport.pass(seconds(31));
  EXPECT_TRUE(reports.empty());
  ASSERT_EQ(server("a").calls.size(), calls + 1) << "it keeps the lease";
  ASSERT_EQ(server("a").last().head.path, "/etcdserverpb.KV/Put");
  server("a").last().respond(pb::PutResponse());
  server("a").last().end(absl::OkStatus());
  transport.run();
  EXPECT_EQ(reports, std::vector{absl::OkStatus()});
}

TEST_F(Calls, StopLoggingInWhenNoCallWaits) {
  connect(Options{.endpoints = {"a"}, .user = "root", .password = "secret"});
  const auto put = call(pb::PutRequest(), {.timeout = seconds(2)});
  transport.pass(seconds(60));
  EXPECT_TRUE(absl::IsDeadlineExceeded(put->value().status()));
  ASSERT_EQ(server("a").calls.size(), 1);
  EXPECT_FALSE(server("a").last().open());
}

// A server with a faster clock would end the login first, and its DeadlineExceeded would fail all waiting calls.
TEST_F(Calls, DoNotSendTheLoginTimeoutToTheServer) {
  connect(Options{.endpoints = {"a"}, .user = "root", .password = "secret"});
  const auto put = call(pb::PutRequest());
  EXPECT_EQ(server("a").last().head.path, "/etcdserverpb.Auth/Authenticate");
  EXPECT_FALSE(server("a").last().head.timeout);
}

TEST_F(Calls, DoNotRepeatALoginThatTheServerEndsEarly) {
  connect(Options{.endpoints = {"a"}, .user = "root", .password = "secret"});
  const auto put = call(pb::PutRequest());
  server("a").last().end(absl::DeadlineExceededError("upstream timeout"));
  transport.run();
  EXPECT_TRUE(absl::IsDeadlineExceeded(put->value().status()));
  EXPECT_EQ(server("a").calls.size(), 1);
}

// CLI-06
TEST_F(Calls, LogInAgainWhenTheTokenIsInvalid) {
  connect(Options{.endpoints = {"a"}, .user = "root", .password = "pw"});
  const auto write = call(pb::PutRequest());
  const auto other = call(pb::PutRequest());
  for (const char* token : {"old", "new"}) {
    ASSERT_EQ(server("a").last().head.path, "/etcdserverpb.Auth/Authenticate");
    EXPECT_EQ(server("a").last().request<pb::AuthenticateRequest>().name(), "root");
    pb::AuthenticateResponse response;
    response.set_token(token);
    server("a").last().respond(response);
    server("a").last().end(absl::OkStatus());
    transport.pass(seconds(1));
    ASSERT_EQ(server("a").last().head.path, "/etcdserverpb.KV/Put");
    EXPECT_EQ(server("a").last().metadata("token"), token);
    if (std::string_view(token) == "new") break;
    const auto calls = server("a").calls;
    for (const auto& put : calls) put->end(error(EtcdError::invalid_auth_token));
    transport.pass(seconds(1));
  }
  EXPECT_EQ(server("a").calls.size(), 6) << "two logins, and each write twice";
  EXPECT_FALSE(write->has_value());
}

// CLI-06
TEST_F(Calls, AFixedTokenIsNotRenewed) {
  connect(Options{.endpoints = {"a"}, .token = "fixed"});
  const auto write = call(pb::PutRequest());
  EXPECT_EQ(server("a").last().metadata("token"), "fixed");
  server("a").last().end(error(EtcdError::invalid_auth_token));
  transport.pass(seconds(1));
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status(), error(EtcdError::invalid_auth_token));
}

TEST_F(Calls, FailWithUnusableOptions) {
  for (const Options& options : {Options{.endpoints = {}}, Options{.endpoints = {"a", "bad"}},
                                 Options{.endpoints = {"a"}, .user = "u", .password = "p", .token = "t"}}) {
    connect(options);
    const auto read = call(pb::RangeRequest());
    ASSERT_TRUE(read->has_value());
    EXPECT_EQ((*read)->status().code(), absl::StatusCode::kInvalidArgument);
    EXPECT_EQ(client->status(), (*read)->status());
  }
}

// CLI-03
TEST_F(Calls, RequestsHaveALimit) {
  connect(Options{.endpoints = {"a"}, .max_request_bytes = 100});
  pb::PutRequest request;
  request.set_value(std::string(200, 'x'));
  const auto write = call(request);
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status().code(), absl::StatusCode::kResourceExhausted);
}

// CNC-08
TEST_F(Calls, CanBeMonotonic) {
  connect(Options{.endpoints = {"a", "b"}, .monotonic_reads = true});
  const auto respond = [&](const char* endpoint, int64_t revision) {
    pb::RangeResponse response;
    response.mutable_header()->set_revision(revision);
    server(endpoint).last().respond(response);
    server(endpoint).last().end(absl::OkStatus());
    transport.pass(seconds(1));
  };
  const auto first = call(pb::RangeRequest());
  respond("a", 10);
  const auto second = call(pb::RangeRequest());
  respond("a", 9);
  EXPECT_FALSE(second->has_value());
  ASSERT_EQ(server("b").calls.size(), 1);
  respond("b", 10);
  ASSERT_TRUE(second->has_value() && (*second)->ok());
  EXPECT_EQ((**second)->header().revision(), 10);
  const auto third = call(pb::RangeRequest());
  for (int i = 0; i < 20 && !third->has_value(); ++i) {
    for (const char* endpoint : {"a", "b"})
      if (server(endpoint).last().open()) respond(endpoint, 9);
  }
  ASSERT_TRUE(third->has_value());
  EXPECT_EQ((*third)->status().code(), absl::StatusCode::kFailedPrecondition);
}

// CNC-08: a restored cluster has lower revisions.
TEST_F(Calls, MonotonicClientDoesNotRepeatWrites) {
  connect(Options{.endpoints = {"a"}, .monotonic_reads = true});
  pb::TxnRequest txn;
  txn.add_failure()->mutable_request_put();
  for (const int64_t revision : {10, 9}) {
    const auto write = call(txn);
    pb::TxnResponse response;
    response.mutable_header()->set_revision(revision);
    server("a").last().respond(response);
    server("a").last().end(absl::OkStatus());
    transport.run();
    EXPECT_TRUE(write->has_value());
  }
}

TEST_F(Calls, AvoidAnEndpointThatIsNotServing) {
  connect(Options{.endpoints = {"a", "b"}, .health_check_interval = seconds(1)});
  const auto calls_of_a = [&](bool a_serves, bool b_serves) {
    transport.pass(seconds(1));
    for (const auto& [endpoint, serves] : {std::pair("a", a_serves), {"b", b_serves}}) {
      EXPECT_EQ(server(endpoint).last().head.path, "/grpc.health.v1.Health/Check");
      pb::LeaseStatus health;  // encoded like a HealthCheckResponse
      health.set_id(serves ? 1 : 2);
      server(endpoint).last().respond(health);
      server(endpoint).last().end(absl::OkStatus());
    }
    transport.run();
    const size_t before = server("a").calls.size();
    for (int i = 0; i < 4; ++i) call(pb::PutRequest());
    return server("a").calls.size() - before;
  };
  EXPECT_EQ(calls_of_a(false, true), 0);
  EXPECT_EQ(calls_of_a(false, false), 2);
  EXPECT_EQ(calls_of_a(true, false), 4);
}

// CLI-07
TEST_F(Calls, FollowTheMembers) {
  connect(Options{.endpoints = {"a"}, .auto_sync_interval = seconds(10)});
  transport.pass(seconds(10));
  pb::MemberListResponse list;
  for (const char* url : {"b", "bad", "learner"}) {
    pb::Member& member = *list.add_members();
    member.set_name(url);
    member.add_clienturls(url);
    member.set_islearner(member.name() == "learner");
  }
  server("a").last().respond(list);
  server("a").last().end(absl::OkStatus());
  transport.pass(seconds(10));
  EXPECT_EQ(client->endpoints(), std::vector<std::string>{"b"});
  EXPECT_EQ(server("b").calls.size(), 1);
}

TEST_F(Calls, DoNotWaitForEndpointsThatWereReplaced) {
  server("a").up = false;
  connect({"a"});
  call(pb::PutRequest());
  client->set_endpoints({"b"});
  transport.run();
  EXPECT_EQ(server("b").calls.size(), 1);
}

TEST_F(Calls, EndWithTheClient) {
  connect({"a"});
  const auto write = call(pb::PutRequest());
  client.reset();
  ASSERT_TRUE(write->has_value());
  EXPECT_EQ((*write)->status().code(), absl::StatusCode::kCancelled);
}

TEST_F(Calls, ContinueAfterTheEndpointsChange) {
  connect({"a"});
  const auto write = call(pb::PutRequest());
  client->set_endpoints({"b"});
  call(pb::RangeRequest());
  EXPECT_EQ(server("b").calls.size(), 1);
  server("a").last().respond(pb::PutResponse());
  server("a").last().end(absl::OkStatus());
  transport.run();
  EXPECT_TRUE(write->has_value() && (*write)->ok());
}

}  // namespace
}  // namespace holdfast::client
