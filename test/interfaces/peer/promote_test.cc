// Tests how a member forwards a promotion to the leader: both sides of POST /members/promote/{id}.
#include "base/errors.h"
#include "gtest/gtest.h"
#include "peer/headers.h"
#include "peer/lease_forwarder.h"
#include "peer/peer_endpoints.h"
#include "test/interfaces/peer/peer_port.h"
#include "test/member/server/cluster_world.h"

namespace holdfast::peer {
namespace {

using Members = std::vector<membership::MemberRecord>;

class OneEndpoint : public http::HttpHandler {
 public:
  explicit OneEndpoint(PeerEndpoints::Handler handler) : handler_(std::move(handler)) {}
  void handle(http::HttpExchangeRef exchange) override { handler_(std::move(exchange)); }

 private:
  PeerEndpoints::Handler handler_;
};

struct PromoteTest : ::testing::Test, PeerPort {
  PromoteTest() { serve(endpoint); }
  ~PromoteTest() override { close(); }
  absl::StatusOr<Members> promote(uint64_t id) {
    return wait<Members>([&](auto done) { remote.promote(request(), MemberId(id), "token", std::move(done)); });
  }
  http::HttpResponse send_request(const std::string& method, const std::string& target) {
    return *wait<http::HttpResponse>([&](auto done) {
      remote.send_request(request(), {.method = method, .target = target, .fields = {}, .body = "", .timeout = {}},
                          std::move(done));
    });
  }

  const Identity self{MemberId(0xabc), ClusterId(0xdef), {}};
  server::V3World w;
  server::ClusterWorld cluster{w, clock};
  absl::StatusOr<auth::Caller> caller = auth::Caller();
  std::string token;
  OneEndpoint endpoint{promote_endpoint(
      self, cluster.membership,
      [this](std::string_view t, bool) {
        token = t;
        return caller;
      },
      w.log)};
};

// PEERH-03, FWD-01
TEST_F(PromoteTest, ReturnsTheLeadersMemberList) {
  cluster.raft.matches[MemberId(0xfff)] = Index(100);
  const auto members = promote(0xfff);
  ASSERT_TRUE(members.ok()) << members.status();
  ASSERT_EQ(members->size(), 2u);
  for (const membership::MemberRecord& member : *members) EXPECT_FALSE(member.is_learner);
}

// PEERH-03
TEST_F(PromoteTest, PreservesTheLeadersErrors) {
  cluster.raft.matches[MemberId(0xfff)] = Index(1);
  EXPECT_TRUE(is(promote(0xfff).status(), EtcdError::learner_not_ready));
  EXPECT_TRUE(is(promote(0x99).status(), EtcdError::member_not_found));
  cluster.raft.matches[MemberId(0xabc)] = Index(100);
  EXPECT_TRUE(is(promote(0xabc).status(), EtcdError::member_not_learner));
}

// PEERH-03, PEERH-04
TEST(ForwardedRequests, AReverseProxysNotFoundIsNotTheLeadersResponse) {
  for (const bool is_leaders : {false, true}) {
    OneEndpoint endpoint([is_leaders](const http::HttpExchangeRef& exchange) {
      const char* own = exchange->request().path() == kLeasesPath ? "lease not found" : "membership: ID not found";
      reply_plain_error(*exchange, 404, is_leaders ? own : "404 page not found");
    });
    limits::ClientQuota descriptors({1});
    PeerPort port;
    LeaseForwarder leases(port.pool.at(0), port.settings, {1}, descriptors);
    port.serve(endpoint);
    const auto promoted =
        port.wait<Members>([&](auto done) { port.remote.promote(port.request(), MemberId(1), "", std::move(done)); });
    const auto renewed = port.wait<int64_t>([&](auto done) {
      leases.renew({port.request().url, LeaseId(1), &port.pool.at(0), std::chrono::seconds(10)}, std::move(done));
    });
    EXPECT_EQ(is(promoted.status(), EtcdError::member_not_found), is_leaders) << promoted.status();
    EXPECT_EQ(is(renewed.status(), EtcdError::lease_not_found), is_leaders) << renewed.status();
    port.close();
  }
}

// VD-11
TEST_F(PromoteTest, TheClientIsIdentifiedByItsToken) {
  cluster.raft.matches[MemberId(0xfff)] = Index(100);
  caller = error(EtcdError::invalid_auth_token);
  EXPECT_FALSE(promote(0xfff).ok());
  EXPECT_EQ(token, "token");
  caller = auth::Caller{"root", 1};
  EXPECT_TRUE(promote(0xfff).ok());
}

// PEERH-03
TEST_F(PromoteTest, RejectsWrongMethodOrMemberId) {
  const http::HttpResponse get = send_request("GET", "/members/promote/1");
  EXPECT_EQ(get.status, 405);
  EXPECT_EQ(get.field("Allow"), "POST");
  EXPECT_EQ(get.field("X-Etcd-Cluster-ID"), std::nullopt);
  for (const char* target : {"/members/promote/", "/members/promote/x", "/members/promote/1x"}) {
    const http::HttpResponse response = send_request("POST", target);
    EXPECT_EQ(response.status, 404) << target;
    EXPECT_EQ(response.field("X-Etcd-Cluster-ID"), "def");
  }
}

}  // namespace
}  // namespace holdfast::peer
