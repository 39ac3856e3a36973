// Tests which calls Options::request_timeout limits.
#include <gtest/gtest.h>

#include <chrono>
#include <optional>

#include "client/async_client.h"
#include "client/client.h"
#include "recipes/lock.h"
#include "test/transport/client_grpc/scripted_transport.h"

namespace holdfast::client {
namespace {

using namespace std::chrono_literals;

TEST(DefaultTimeout, FollowsTheOptions) {
  EXPECT_EQ(default_timeout_of({}), 60s);
  EXPECT_GT(default_timeout_of({}), Options().keep_alive_time + Options().keep_alive_timeout + Options().dial_timeout);
  EXPECT_EQ(default_timeout_of({.connect_timeout = 100s}), 150s);
  EXPECT_EQ(default_timeout_of({.connect_timeout = 0s}), std::nullopt);
  EXPECT_EQ(default_timeout_of({.leasing_prefix = "leasing/"}), std::nullopt);
  EXPECT_EQ(default_timeout_of({.connect_timeout = 0s, .request_timeout = 2s}), 2s);
  EXPECT_EQ(default_timeout_of({.request_timeout = 0s}), std::nullopt);
}

TEST(DefaultTimeout, EndsRequestsToASilentServer) {
  for (const char* leasing_prefix : {"", "leasing/"}) {
    Client client(std::make_unique<ScriptedTransport>([](FakeCall&) {}),
                  {.leasing_prefix = leasing_prefix, .request_timeout = 10ms});
    for (const absl::Status& status :
         {client.put("k", "v").status(), client.get("k").status(), client.grant(5s).status(), client.compact(1),
          client.keep_alive_once(1).status(), client.sync(), client.watch("k").status(),
          recipes::Session::open(client).status()})
      EXPECT_TRUE(absl::IsDeadlineExceeded(status)) << status;
  }
}

// The server refuses each call, and says whether it had a deadline.
TEST(DefaultTimeout, SparesCallsThatScanTheDatabase) {
  Client client(std::make_unique<ScriptedTransport>([](FakeCall& call) {
                  const bool is_long = call.head.timeout > 1h;
                  call.end(absl::AbortedError(!call.head.timeout ? "none" : is_long ? "own" : "default"));
                }),
                {.request_timeout = 1h});
  EXPECT_EQ(client.get("k").status().message(), "default");
  EXPECT_EQ(client.compact(1).message(), "default");
  EXPECT_EQ(client.get("k", {.timeout = std::chrono::seconds::max()}).status().message(), "own");
  pb::CompactionRequest physical;
  physical.set_physical(true);
  auto snapshot = client.snapshot();
  auto range = client.range_stream(get_prefix_request(""));
  pb::SnapshotResponse chunk;
  pb::RangeStreamResponse keys;
  EXPECT_FALSE(snapshot.next(chunk) || range.next(keys));
  for (const absl::Status& status : {client.call(physical).status(), client.call(pb::DefragmentRequest()).status(),
                                     client.call(pb::HashRequest()).status(), client.call(pb::HashKVRequest()).status(),
                                     snapshot.status(), range.status(), client.watch("k").status()})
    EXPECT_EQ(status.message(), "none");
}

}  // namespace
}  // namespace holdfast::client
