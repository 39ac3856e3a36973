// Tests when a member with --initial-cluster-state=auto bootstraps a cluster, joins one, or waits.
#include "startup/auto_finder.h"

#include "base/random.h"
#include "datadir/member_identity.h"
#include "gtest/gtest.h"
#include "sim/sim_disk.h"
#include "test/manual_executor.h"
#include "test/member/cluster/fake_remote.h"
#include "test/throwing_process.h"

namespace holdfast::startup {
namespace {

class AutoFinderTest : public testing::Test, env::NameResolver, env::RandomSource {
 protected:
  using State = cluster::MemberStatus::State;

  AutoFinderTest() {
    config.name = "a";
    config.data_dir = "/data";
    config.advertise_peer_urls = {"http://a:1"};
    config.initial_cluster = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}, {"c", {"http://c:1"}}};
  }
  void start(absl::Status unusable = absl::OkStatus(), datadir::ClusterIdentity owner = {}) {
    origin.reset();
    finder.emplace(AutoFinder::Parts{.executor = executor,
                                     .remote = remote,
                                     .names = *this,
                                     .files = disk,
                                     .random = *this,
                                     .process = process,
                                     .log = log},
                   config, std::move(unusable), std::move(owner));
    workflow.emplace().start(
        env::deliver(finder->find(), [this](ClusterFinder::Result found) { origin = *std::move(found); }));
    executor.run();
  }
  void run_rounds(int rounds = 44) {
    for (; rounds > 0; --rounds) {
      clock.advance(std::chrono::milliseconds(250));
      executor.run();
    }
  }
  cluster::MemberStatus& make_empty(const std::string& name, uint64_t id) {
    return *(remote.statuses["http://" + name + ":1"] =
                 cluster::MemberStatus{State::empty,
                                       MemberId(id),
                                       name,
                                       {},
                                       true,
                                       cluster::token_digest(config.initial_cluster_token),
                                       config.initial_cluster});
  }
  // Its cluster has a member `listed` at this member's URL.
  cluster::MemberStatus& make_running(MemberId listed) {
    cluster::MemberStatus& status = make_empty("b", 2);
    status.state = State::running;
    status.members = {{.id = listed, .peer_urls = {"http://a:1"}}, {.id = status.id, .peer_urls = {"http://b:1"}}};
    status.cluster = ClusterId(7);
    status.term = Term(5);
    status.leader = status.id;
    return status;
  }
  void create_file(const std::string& path) {
    ASSERT_TRUE(disk.create_directories(env::parent_of(path)).ok());
    ASSERT_TRUE(disk.open(path, env::OpenMode::create).ok());
  }

  ManualClock clock;
  ManualExecutor executor{clock};
  cluster::FakeRemote remote;
  sim::SimDisk disk{1};
  ThrowingProcess process;
  NullLogger log;
  cluster::MemberConfig config;
  std::optional<AutoFinder> finder;
  std::optional<env::Workflow> workflow;
  std::optional<cluster::ClusterOrigin> origin;

 private:
  absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) override { return std::vector{host}; }
  absl::StatusOr<std::vector<Service>> services(const std::string&) override { return absl::NotFoundError("no DNS"); }
  uint64_t next() override { return ++last_id_; }
  uint64_t last_id_ = 100;
};

TEST_F(AutoFinderTest, BootstrapsOnlyIfAllAreEmptyAndAgree) {
  const std::pair<std::function<void(cluster::MemberStatus&)>, std::string> objections[] = {
      {[&](cluster::MemberStatus&) { remote.statuses.erase("http://c:1"); }, "c doesn't respond"},
      {[&](cluster::MemberStatus&) { remote.statuses["http://c:1"] = absl::UnimplementedError(""); }, "c runs etcd"},
      {[](cluster::MemberStatus& c) { c.state = State::unusable; }, "c has had data"},
      {[](cluster::MemberStatus& c) { c.state = State::starting; }, "c is starting"},
      {[](cluster::MemberStatus& c) { c.state = State::running; }, "c has data"},
      {[](cluster::MemberStatus& c) { c.token = "other"; }, "c has a different --initial-cluster-token"},
      {[](cluster::MemberStatus& c) { c.wanted.erase("b"); }, "c has a different member list"},
      {[](cluster::MemberStatus& c) { c.name = "b"; }, "b responds at the URL of c"}};
  make_empty("b", 2);
  start();
  for (const auto& [change, reason] : objections) {
    change(make_empty("c", 3));
    run_rounds();
    EXPECT_TRUE(finder->status().waits_for.starts_with(reason)) << finder->status().waits_for;
    ASSERT_FALSE(origin) << reason;
  }
  // All must have been empty at the same moment.
  for (uint64_t id = 3; id < 10; ++id) {
    make_empty("c", id);
    run_rounds(1);
    ASSERT_FALSE(origin);
  }
  run_rounds(1);
  ASSERT_TRUE(origin);
  EXPECT_EQ(origin->cluster, membership::cluster_id({MemberId(2), MemberId(9), origin->self}));
  EXPECT_EQ(finder->status().state, State::starting);
}

TEST_F(AutoFinderTest, AMemberThatNoListNamesPreventsTheBootstrap) {
  config.initial_cluster = {{"a", {"http://a:1"}}};
  start();
  run_rounds(36);  // b has yet to resolve the name
  finder->on_call_from({"http://b:1"});
  run_rounds(20);
  EXPECT_FALSE(origin);
  make_running(finder->status().id);
  run_rounds(1);
  ASSERT_TRUE(origin);
  EXPECT_EQ(origin->kind, cluster::ClusterOrigin::Kind::joined);
}

TEST_F(AutoFinderTest, NeverTakesAnIdThatHasRun) {
  make_running(MemberId(1));
  start();
  run_rounds();
  const MemberId first = finder->status().id;
  make_running(first).members.front().client_urls = {"http://a:2"};  // as after the restore of a volume's snapshot
  run_rounds();
  const MemberId second = finder->status().id;
  make_running(MemberId(1)).removed = {second};
  run_rounds();
  EXPECT_FALSE(origin);
  EXPECT_EQ(std::set({first, second, finder->status().id}).size(), 3u);
}

TEST_F(AutoFinderTest, ALateInitialMemberHasTheSameFirstEntries) {
  start();
  cluster::MemberStatus& other = make_running(finder->status().id);
  other.term = Term(3);
  other.applied = Index(other.members.size());
  other.leader = {};
  other.cluster = membership::bootstrap_cluster_id(other.members);
  run_rounds(1);
  ASSERT_TRUE(origin);
  EXPECT_EQ(origin->kind, cluster::ClusterOrigin::Kind::bootstrapped);
}

TEST_F(AutoFinderTest, DataIsSetAsideOnlyWhenAClusterHasAddedTheMember) {
  config.wal_dir = "/wal";
  for (const char* path : {"/data/member/snap/db", "/data/member/notes", "/wal/0-0.wal", "/wal/notes"})
    create_file(path);
  make_empty("b", 2);
  make_empty("c", 3);
  start(absl::DataLossError("damaged"));
  run_rounds();
  EXPECT_FALSE(origin);
  EXPECT_TRUE(*disk.exists("/data/member/snap/db"));
  make_running(finder->status().id);
  run_rounds(1);
  ASSERT_TRUE(origin);
  EXPECT_EQ(disk.files_under("/wal"), (std::vector<std::string>{"/wal/notes", "/wal/set-aside-65/0-0.wal"}));

  // The next time, only what Holdfast has created is deleted.
  create_file("/data/member/snap/db");
  ASSERT_TRUE(datadir::set_data_aside(disk, config, MemberId(0x66)).ok());
  EXPECT_EQ(disk.files_under("/data"),
            (std::vector<std::string>{"/data/next-member-id", "/data/set-aside-65/member/notes",
                                      "/data/set-aside-66/member/retired", "/data/set-aside-66/member/snap/db"}));
  make_empty("b", 2);
  start();
  run_rounds();
  EXPECT_FALSE(origin) << "it has had data";
}

TEST_F(AutoFinderTest, DataIsSetAsideOnlyForItsOwnCluster) {
  const std::pair<datadir::ClusterIdentity, std::string> foreign[] = {{{ClusterId(8), {MemberId(2)}}, "log"},
                                                                      {{ClusterId(7), {MemberId(5)}}, "database"},
                                                                      {{{}, {MemberId(5)}}, "database"}};
  create_file("/data/member/snap/db");
  for (const auto& [owner, part] : foreign) {
    start(absl::DataLossError("damaged"), owner);
    make_running(finder->status().id);
    run_rounds();
    ASSERT_FALSE(origin);
    EXPECT_TRUE(finder->status().wanted.empty()) << "the leader would remove the member's former self";
    EXPECT_TRUE(finder->status().waits_for.starts_with("this member's " + part + " belongs to another cluster"));
    executor.drop_all();
  }
  start(absl::DataLossError("damaged"), {ClusterId(7), {MemberId(5)}});
  make_running(finder->status().id).removed = {MemberId(5)};
  run_rounds(1);
  EXPECT_TRUE(origin);
}

TEST_F(AutoFinderTest, UnusableDataIsTriedAgainWhileNobodyCanHelp) {
  start(absl::DataLossError("input/output error"));
  run_rounds(100);
  EXPECT_ANY_THROW(run_rounds(100));
}

TEST_F(AutoFinderTest, DoesNotOfferToJoinOnceItsVolumeHasArrived) {
  make_running(MemberId(1));
  start();
  run_rounds();
  EXPECT_FALSE(finder->status().wanted.empty());
  create_file(config.wal_path() + "/0.wal");
  EXPECT_ANY_THROW(run_rounds());  // the restart
  EXPECT_TRUE(finder->status().wanted.empty());
}

TEST_F(AutoFinderTest, AListCountsWhenItHasBeenReadTwice) {
  std::string text = "a=http://a:1 # and b\n";
  config.read_members_file = [&] { return text; };
  cluster::DesiredMembers wanted(config, log);
  for (const auto& [written, size] : {std::pair(text, 0u),
                                      {text, 1u},
                                      {"a=http://a:1,\nb=http://b:1", 1u},
                                      {"a=http://a:1 b=http://b:1", 2u},
                                      {"", 2u},
                                      {"", 2u},
                                      {"a", 2u},
                                      {"a", 2u}}) {
    text = written;
    wanted.reload();
    EXPECT_EQ(wanted.list().size(), size) << text;
  }
  EXPECT_EQ(message(wanted.file_error()), "--members-file can't be used: line 1: expected name=URL");
  EXPECT_FALSE(cluster::parse_members_file("a=http://a:1\nb=http://a:1").ok());
}

}  // namespace
}  // namespace holdfast::startup
