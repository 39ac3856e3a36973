#include "startup/cluster_finder.h"

#include <optional>

#include "base/errors.h"
#include "gtest/gtest.h"
#include "membership/initial_cluster.h"
#include "test/manual_executor.h"
#include "test/member/cluster/fake_remote.h"
#include "test/member/startup/fake_names.h"

namespace holdfast::startup {
namespace {

using membership::MemberRecord;
using std::chrono::seconds;

class FakeDiscovery : public Discovery {
 public:
  void join(MemberId self, const std::string& own_urls, env::Executor& executor,
            UniqueFunction<void(absl::StatusOr<std::string>)> done) override {
    joined.emplace_back(self, own_urls);
    executor.post([this, done = std::move(done)]() mutable { done(response); });
  }
  absl::StatusOr<std::string> response = "";
  std::vector<std::pair<MemberId, std::string>> joined;
};

struct ClusterFinderTest : ::testing::Test {
  ClusterFinderTest() {
    config.name = "one";
    config.initial_cluster = {{"one", {"http://10.0.0.1:2380"}},
                              {"two", {"http://10.0.0.2:2380"}},
                              {"three", {"http://10.0.0.3:2380", "http://10.0.0.4:2380"}}};
    config.advertise_peer_urls = {"http://10.0.0.1:2380"};
  }
  void find() {
    origin.reset();
    workflow.emplace();
    finder.emplace(
        ClusterFinder::Parts{
            .executor = executor, .remote = &remote, .names = names, .discovery = discovery, .log = log},
        config);
    workflow->start(env::deliver(finder->find(), [this](ClusterFinder::Result found) { origin = std::move(found); }));
    executor.run();
  }
  // "founded", "joined", or why not.
  std::string outcome() {
    if (!origin) return "waits";
    if (!origin->ok()) return std::string(message(origin->status()));
    return (*origin)->kind == cluster::ClusterOrigin::Kind::bootstrapped ? "founded" : "joined";
  }
  void pass(env::Duration time) {
    for (env::Duration passed{}; passed < time; passed += seconds(1)) {
      clock.advance(seconds(1));
      executor.run();
    }
  }
  std::vector<MemberRecord> initial_members() {
    return *membership::bootstrap_members(config.initial_cluster, config.initial_cluster_token);
  }
  const MemberRecord& named(const std::vector<MemberRecord>& members, std::string_view name) {
    return *std::find_if(members.begin(), members.end(), [&](const MemberRecord& m) { return m.name == name; });
  }
  // A running cluster with the same URLs but its own ids, as reported by member "two".
  cluster::RemoteCluster::Membership& run_cluster() {
    config.initial_cluster_state = cluster::ClusterState::existing;
    uint64_t id = 0xa0;
    cluster::RemoteCluster::Membership cluster{ClusterId(0xc), {}};
    for (const auto& [name, urls] : config.initial_cluster)
      cluster.members.push_back({.id = MemberId(++id), .peer_urls = urls, .name = name == "one" ? "" : name});
    remote.versions.emplace("http://10.0.0.2:2380", cluster::RemoteCluster::Versions{"3.7.1", "3.7.0"});
    auto& response = remote.memberships.emplace("http://10.0.0.2:2380", std::move(cluster)).first->second;
    return *response;
  }

  ManualClock clock;
  ManualExecutor executor{clock};
  NullLogger log;
  FakeNames names;
  cluster::FakeRemote remote;
  Discovery* discovery = nullptr;
  cluster::MemberConfig config;
  std::optional<ClusterFinder> finder;
  std::optional<env::Workflow> workflow;
  std::optional<absl::StatusOr<cluster::ClusterOrigin>> origin;
};

// MEM-01, MEM-02
TEST_F(ClusterFinderTest, BootstrapsWhenNoPeerIsReachable) {
  find();
  ASSERT_EQ(outcome(), "founded");
  EXPECT_EQ((*origin)->members, initial_members());
  EXPECT_EQ((*origin)->self, named(initial_members(), "one").id);
  EXPECT_TRUE((*origin)->remotes.empty());
  EXPECT_EQ(remote.asked,
            (std::vector<std::string>{"http://10.0.0.2:2380", "http://10.0.0.3:2380", "http://10.0.0.4:2380"}));
}

// MEM-12
TEST_F(ClusterFinderTest, MemberDoesNotBootstrapTwice) {
  std::vector<MemberRecord> members = initial_members();
  remote.memberships.emplace("http://10.0.0.4:2380", cluster::RemoteCluster::Membership{ClusterId(1), members});
  find();
  EXPECT_EQ(outcome(), "founded") << "it is known there, but has never been started";
  for (MemberRecord& member : members) member.client_urls = {"http://client"};
  remote.memberships.begin()->second->members = members;
  find();
  EXPECT_EQ(outcome(), "member " + hex_id(named(members, "one").id.value) + " has already been bootstrapped");
}

// MEM-03
TEST_F(ClusterFinderTest, FlagsMustAgree) {
  config.initial_cluster["two"] = {"http://10.0.0.1:2380"};
  find();
  EXPECT_NE(outcome().find("has duplicate url"), std::string::npos) << outcome();
  config.initial_cluster.erase("two");
  config.advertise_peer_urls = {"http://10.0.0.9:2380"};
  find();
  EXPECT_EQ(outcome(),
            "--initial-cluster has one=http://10.0.0.1:2380 but missing from "
            "--initial-advertise-peer-urls=http://10.0.0.9:2380 (resolved urls: \"http://10.0.0.9:2380\" != "
            "\"http://10.0.0.1:2380\")");
  config.advertise_peer_urls = {"http://10.0.0.1:2380", "http://10.0.0.9:2380"};
  find();
  EXPECT_EQ(outcome(),
            "--initial-advertise-peer-urls has http://10.0.0.9:2380 but missing from "
            "--initial-cluster=one=http://10.0.0.1:2380,one=http://10.0.0.9:2380");
  config.name = "nobody";
  find();
  EXPECT_EQ(outcome(), "couldn't find local name \"nobody\" in the initial cluster configuration");
}

// `holdfast check` makes the same checks, without waiting for names.
TEST_F(ClusterFinderTest, BootstrapIsVerifiedWithoutOtherMembers) {
  EXPECT_EQ(verify_bootstrap(names, config), absl::OkStatus());
  config.initial_cluster["one"] = {"http://gone.example:2380"};
  EXPECT_TRUE(message(verify_bootstrap(names, config))
                  .ends_with("(failed to resolve \"http://gone.example:2380\" (lookup gone.example: no such host))"));
  config.advertise_peer_urls = {"http://gone.example:2380", "http://gone.example:2380"};
  EXPECT_TRUE(message(verify_bootstrap(names, config)).starts_with("failed to resolve http://gone.example:2380,"));
  config.name = "nobody";
  EXPECT_TRUE(message(verify_bootstrap(names, config)).starts_with("couldn't find local name"));
}

TEST_F(ClusterFinderTest, DoesNotJoinIfAMembersNameNeverResolves) {
  run_cluster().members.front().peer_urls = {"http://gone.example:2380"};
  find();
  EXPECT_EQ(outcome(), "waits");
  pass(seconds(40));
  EXPECT_TRUE(outcome().ends_with("(lookup gone.example: no such host))")) << outcome();
}

// MEM-12: names and addresses are the same if they resolve to the same.
TEST_F(ClusterFinderTest, WaitsForNamesToResolve) {
  config.advertise_peer_urls = {"http://one.example:2380"};
  find();
  EXPECT_EQ(outcome(), "waits");
  pass(seconds(20));
  names.hosts["one.example"] = {"10.0.0.1"};
  pass(seconds(1));
  EXPECT_EQ(outcome(), "founded");

  names.hosts.clear();
  find();
  pass(seconds(40));
  EXPECT_NE(outcome().find("lookup one.example: no such host"), std::string::npos) << outcome();
}

// OPS-02
TEST_F(ClusterFinderTest, BootstrapsWithDiscoveredMembers) {
  FakeDiscovery meeting;
  discovery = &meeting;
  config.initial_cluster = {{"one", {"http://10.0.0.1:2380"}}};
  const MemberId self = initial_members().front().id;
  meeting.response = "one=http://10.0.0.1:2380,other=http://10.0.0.7:2380";
  find();
  ASSERT_EQ(outcome(), "founded");
  EXPECT_EQ(meeting.joined.front(), std::pair(self, std::string("one=http://10.0.0.1:2380")));
  EXPECT_EQ((*origin)->self, self);
  EXPECT_EQ((*origin)->members.size(), 2u);

  meeting.response = "one=http://10.0.0.1:2380,other=http://10.0.0.1:2380";
  find();
  EXPECT_EQ(outcome(), "discovery cluster one=http://10.0.0.1:2380,other=http://10.0.0.1:2380 has duplicate url");
  meeting.response = "one=10.0.0.1";
  find();
  EXPECT_EQ(origin->status(), membership::parse_initial_cluster(*meeting.response).status());
  EXPECT_FALSE(origin->ok());
  meeting.response = absl::FailedPreconditionError("discovery: cluster is full");
  find();
  EXPECT_EQ(outcome(), "failed to join discovery cluster (discovery: cluster is full)");
  config.initial_cluster_state = cluster::ClusterState::existing;
  find();
  EXPECT_EQ(outcome(), "discovery URL should not be set when joining existing initial cluster");
}

// MEM-11, OPS-06
TEST_F(ClusterFinderTest, JoinsWithIdsFromTheCluster) {
  const cluster::RemoteCluster::Membership& cluster = run_cluster();
  find();
  ASSERT_EQ(outcome(), "joined");
  EXPECT_EQ((*origin)->cluster, ClusterId(0xc));
  EXPECT_EQ((*origin)->self, named((*origin)->members, "one").id);
  for (const MemberRecord& theirs : cluster.members) {
    const auto mine = std::find_if((*origin)->members.begin(), (*origin)->members.end(),
                                   [&](const MemberRecord& m) { return m.id == theirs.id; });
    ASSERT_NE(mine, (*origin)->members.end());
    EXPECT_EQ(mine->peer_urls, theirs.peer_urls);
  }
  EXPECT_EQ((*origin)->remotes, cluster.members);
}

// MEM-11
TEST_F(ClusterFinderTest, MatchesByResolvedUrls) {
  cluster::RemoteCluster::Membership& cluster = run_cluster();
  for (MemberRecord& member : cluster.members)
    if (member.peer_urls.front() == "http://10.0.0.2:2380") member.peer_urls = {"http://two.example:2380"};
  find();
  EXPECT_EQ(outcome(), "waits");
  names.hosts["two.example"] = {"10.0.0.2"};
  pass(seconds(1));
  EXPECT_EQ(outcome(), "joined");
}

// MEM-11
TEST_F(ClusterFinderTest, DoesNotJoinAMismatchedCluster) {
  cluster::RemoteCluster::Membership& cluster = run_cluster();
  const auto whole = cluster;
  cluster.members.pop_back();
  find();
  EXPECT_EQ(outcome(),
            "error validating peerURLs {ClusterID:c Members:[&{ID:a1 RaftAttributes:{PeerURLs:[http://10.0.0.1:2380] "
            "IsLearner:false} Attributes:{Name: ClientURLs:[]}} &{ID:a2 RaftAttributes:{PeerURLs:[http://10.0.0.3:2380 "
            "http://10.0.0.4:2380] IsLearner:false} Attributes:{Name:three ClientURLs:[]}}] RemovedMemberIDs:[]}: "
            "member count is unequal");
  cluster = whole;
  cluster.members.front().peer_urls = {"http://10.9.9.9:2380"};
  find();
  EXPECT_NE(outcome().find("PeerURLs: no match found for existing member (a1, [http://10.9.9.9:2380]), last resolver "
                           "error ("),
            std::string::npos)
      << outcome();
  cluster = whole;
  for (MemberRecord& member : cluster.members) member.is_learner = true;
  find();
  EXPECT_EQ(outcome(), "membership: too many learner members in cluster");
  cluster.members.clear();
  find();
  EXPECT_NE(outcome().find("cannot fetch cluster info from peer urls: "), std::string::npos) << outcome();
  remote.memberships.clear();
  find();
  EXPECT_EQ(outcome(),
            "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs");
}

TEST_F(ClusterFinderTest, JoinsAlthoughTheFirstPeerLags) {
  cluster::RemoteCluster::Membership& lagging = run_cluster();
  auto& current = *remote.memberships.emplace("http://10.0.0.3:2380", lagging).first->second;
  const auto is_self = [](const MemberRecord& member) { return member.peer_urls.front() == "http://10.0.0.1:2380"; };
  std::erase_if(lagging.members, is_self);
  find();
  EXPECT_EQ(outcome(), "joined");

  current.cluster = ClusterId(0xd);
  find();
  EXPECT_TRUE(outcome().ends_with("member count is unequal")) << "another cluster";

  current.cluster = lagging.cluster;
  std::ranges::find_if(current.members, is_self)->client_urls = {"http://10.0.0.1:2379"};
  find();
  EXPECT_TRUE(outcome().ends_with("member count is unequal")) << "the first peer may have removed this member";

  auto& third = *remote.memberships.emplace("http://10.0.0.4:2380", current).first->second;
  std::ranges::find_if(current.members, is_self)->client_urls.clear();
  find();
  EXPECT_TRUE(outcome().ends_with("member count is unequal")) << "only the third peer has seen this member run";

  std::swap(third, current);
  lagging.members = {*std::ranges::find_if(current.members, is_self)};
  std::ranges::find_if(current.members, is_self)->client_urls.clear();
  find();
  EXPECT_TRUE(outcome().ends_with("member count is unequal")) << "only the first peer has seen this member run";
}

// VER-09
TEST_F(ClusterFinderTest, VersionsMustBeCompatible) {
  run_cluster();
  auto& versions = *remote.versions.at("http://10.0.0.2:2380");
  struct Case {
    const char* cluster;
    bool downgrading, fits;
  };
  for (const auto& [cluster, downgrading, fits] : std::vector<Case>{{"3.7.0", false, true},
                                                                    {"3.0.0", false, true},
                                                                    {"3.8.0", false, false},
                                                                    {"2.3.0", false, false},
                                                                    {"not_decided", false, false},
                                                                    {"3.8.0", true, true},
                                                                    {"3.7.0", true, false}}) {
    versions.cluster = cluster;
    remote.downgrading.insert_or_assign("http://10.0.0.3:2380", downgrading);
    find();
    EXPECT_EQ(outcome(), fits ? "joined" : "incompatible with current running cluster") << cluster << downgrading;
  }
  remote.versions.clear();
  find();
  EXPECT_EQ(outcome(), "incompatible with current running cluster") << "nobody said anything";
}

}  // namespace
}  // namespace holdfast::startup
