#include "client/lease_keeper.h"

#include <gtest/gtest.h>

#include <chrono>
#include <optional>

#include "test/client/client/fake_transport.h"

namespace holdfast::client {
namespace {

using std::chrono::seconds;

struct Renewals final : LeaseKeeper::Listener {
  void on_renewed(const pb::LeaseKeepAliveResponse&) override { ++count; }
  void on_end(const absl::Status& status) override { end = status; }
  int count = 0;
  std::optional<absl::Status> end;
};

struct Leases : testing::Test {
  FakeCall& stream() { return transport.servers["a"].last(); }
  // Responds to all pending requests.
  void respond(int64_t ttl) {
    for (; responded < stream().messages.size(); ++responded) {
      pb::LeaseKeepAliveResponse response;
      response.set_id(stream().request<pb::LeaseKeepAliveRequest>(responded).id());
      response.set_ttl(ttl);
      stream().respond(response);
    }
    transport.run();
  }

  FakeTransport transport;
  AsyncClient client{transport, Options{.endpoints = {"a"}}};
  LeaseKeeper keeper{client, seconds(6)};
  std::shared_ptr<Renewals> renewals = std::make_shared<Renewals>();
  size_t responded = 0;
};

// CLI-16
TEST_F(Leases, AreRenewedAfterAThirdOfTheirTtl) {
  keeper.add(1, renewals);
  transport.run();
  EXPECT_EQ(stream().metadata("hasleader"), "true");
  for (int i = 1; i <= 5; ++i) {
    respond(30);
    EXPECT_EQ(renewals->count, i);
    transport.pass(seconds(9));
    EXPECT_EQ(stream().messages.size(), i);
    transport.pass(seconds(2));
    EXPECT_EQ(stream().messages.size(), i + 1);
  }
}

// CLI-16
TEST_F(Leases, EndWhenTheyHaveExpired) {
  keeper.add(1, renewals);
  transport.run();
  respond(0);
  ASSERT_TRUE(renewals->end.has_value());
  EXPECT_EQ(*renewals->end, error(EtcdError::lease_not_found));
}

TEST_F(Leases, AreRenewedOnANewStreamAfterABreak) {
  keeper.add(1, renewals);
  keeper.add(2, renewals);
  transport.run();
  respond(9);
  transport.servers["a"].stop();
  transport.servers["a"].up = true;
  transport.pass(seconds(4));
  responded = 0;
  EXPECT_EQ(stream().messages.size(), 2);
  respond(9);
  EXPECT_EQ(renewals->count, 4);
}

TEST_F(Leases, EndIfNoServerResponds) {
  keeper.add(1, renewals);
  transport.run();
  respond(10);
  transport.servers["a"].stop();
  transport.pass(seconds(9));
  EXPECT_FALSE(renewals->end.has_value());
  transport.pass(seconds(2));
  ASSERT_TRUE(renewals->end.has_value());
  EXPECT_EQ(renewals->end->code(), absl::StatusCode::kDeadlineExceeded);
}

TEST_F(Leases, AreRenewedAtOnceForANewListener) {
  keeper.add(1, std::make_shared<Renewals>());
  transport.run();
  respond(3600);
  keeper.add(1, renewals);
  respond(3600);
  EXPECT_EQ(renewals->count, 1);
}

TEST_F(Leases, LeaveASilentServer) {
  keeper.add(1, renewals);
  transport.run();
  respond(9);
  transport.pass(seconds(7));
  EXPECT_GE(transport.servers["a"].calls.size(), 2);
}

TEST_F(Leases, AreNotRenewedWithoutListeners) {
  const uint64_t first = keeper.add(1, renewals);
  const uint64_t second = keeper.add(1, renewals);
  transport.run();
  keeper.remove(first);
  respond(30);
  transport.pass(seconds(11));
  EXPECT_EQ(stream().messages.size(), 2);
  keeper.remove(second);
  transport.pass(seconds(20));
  EXPECT_EQ(stream().messages.size(), 2);
  EXPECT_FALSE(stream().open());
}

}  // namespace
}  // namespace holdfast::client
