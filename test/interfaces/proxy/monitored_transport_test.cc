#include "proxy/monitored_transport.h"

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/async_client.h"
#include "client/watcher.h"
#include "gtest/gtest.h"
#include "test/client/client/fake_transport.h"

namespace holdfast::proxy {
namespace {

using namespace std::chrono_literals;

// A client with one watch, which begins on member "a" at revision 7.
class MonitoredMembers : public testing::Test {
 protected:
  enum class State : uint8_t { healthy, leaderless, paused };
  struct Ending final : client::Watcher::Listener {
    void on_response(etcdserverpb::WatchResponse) override {}
    void on_end(const absl::Status& end) override { status = end; }
    absl::Status status;
  };
  struct Serving {
    static std::string SerializeAsString() { return "\x08\x01"; }  // NOLINT(readability-identifier-naming): protobuf's
  };

  void watch(const client::CallOptions& options = {}) {
    etcdserverpb::WatchCreateRequest request;
    request.set_key("k");
    request.set_start_revision(7);
    watcher_.emplace(client_, options).add(request, ending_);
    pass(5s);
    ASSERT_EQ(watching(), "a");
  }

  // The members respond according to their states, and end the streams that require a leader if they have none.
  void pass(env::Duration time) {
    for (; time > 0s; time -= 50ms) {
      network_.pass(50ms);
      for (auto& [name, server] : network_.servers)
        for (const auto& call : server.calls)
          if (call->open() && states_[name] != State::paused) respond(*call, states_[name]);
    }
    network_.run();
  }
  static void respond(client::FakeCall& call, State state) {
    if (state == State::leaderless && call.metadata("hasleader") == "true")
      return call.end(error(EtcdError::no_leader));
    if (call.head.path.ends_with("/Watch")) return;
    call.respond(Serving());
    call.end(absl::OkStatus());
  }

  // Returns the names of the members that have an open watch from revision 7.
  std::string watching() {
    std::string names;
    for (const auto& [name, server] : network_.servers)
      for (const auto& call : server.calls)
        if (call->open() && call->request<etcdserverpb::WatchRequest>().create_request().start_revision() == 7)
          names += name;
    return names;
  }

  // Makes ten calls, and returns how many of them reach `member`.
  size_t calls_to(const std::string& member) {
    for (int i = 0; i < 10; ++i) {
      client_.unary({.path = "/test/Call"}, {}, [](const absl::Status&, std::string_view) {});
      pass(50ms);
    }
    return std::erase_if(network_.servers[member].calls,
                         [](const auto& call) { return call->head.path == "/test/Call" && !call->open(); });
  }

  std::map<std::string, State> states_;
  client::FakeTransport network_;
  NullLogger log_;
  MonitoredTransport transport_{network_, log_};
  client::AsyncClient client_{transport_, {.endpoints = {"a", "b"}}};
  const std::shared_ptr<Ending> ending_ = std::make_shared<Ending>();
  std::optional<client::Watcher> watcher_;
};

TEST_F(MonitoredMembers, AWatchLeavesAMemberThatIsCutOffOrPaused) {
  watch();
  states_["a"] = State::leaderless;
  pass(6s);
  EXPECT_EQ(watching(), "b");
  states_ = {{"b", State::paused}};
  pass(6s);
  EXPECT_EQ(watching(), "a");
  EXPECT_TRUE(ending_->status.ok());
}

TEST_F(MonitoredMembers, AWatchStaysThroughAShortStallAndWhileNoMemberIsBetter) {
  watch();
  const auto stream = network_.servers["a"].calls.front();
  states_["a"] = State::paused;
  pass(2s);
  states_["a"] = State::healthy;
  pass(2s);
  states_ = {{"a", State::leaderless}, {"b", State::leaderless}};
  pass(20s);
  EXPECT_TRUE(stream->open());
  states_["b"] = State::healthy;
  pass(3s);
  EXPECT_EQ(watching(), "b");
}

TEST_F(MonitoredMembers, AWatchThatRequiresALeaderEndsOnlyIfNoMemberHasOne) {
  watch({.require_leader = true});
  states_["a"] = State::leaderless;
  pass(500ms);
  EXPECT_EQ(watching(), "b");
  EXPECT_TRUE(ending_->status.ok());
  states_["b"] = State::leaderless;
  pass(500ms);
  EXPECT_TRUE(is(ending_->status, EtcdError::no_leader)) << ending_->status;
}

TEST_F(MonitoredMembers, CallsAvoidAMemberUntilItIsHealthyOrTheLastOne) {
  watch();
  states_["a"] = State::leaderless;
  pass(6s);
  EXPECT_EQ(calls_to("a"), 0U);
  states_["a"] = State::healthy;
  pass(3s);
  EXPECT_GT(calls_to("a"), 0U);
  states_["a"] = State::leaderless;
  pass(6s);
  EXPECT_EQ(calls_to("a"), 0U);
  network_.servers["b"].stop();
  pass(2s);
  EXPECT_EQ(calls_to("a"), 10U);
  EXPECT_EQ(watching(), "a");
}

}  // namespace
}  // namespace holdfast::proxy
