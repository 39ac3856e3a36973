// Tests the conclusions that the tools draw from the responses of members: in a survey, a comparison, a scrub and a
// load check.
#include "doctor/load_check.h"
#include "doctor/scrub_progress.h"
#include "doctor/state_comparison.h"
#include "doctor/survey_rules.h"
#include "gtest/gtest.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/support/scripted_dialog.h"
#include "test/support/status_matchers.h"

namespace holdfast::doctor::survey_test {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::HasSubstr;

MemberReport response_of(const std::string& endpoint, uint64_t member, uint64_t cluster = 7) {
  MemberReport report{.endpoint = endpoint};
  report.member.set_id(member);
  report.status.mutable_header()->set_member_id(member);
  report.status.mutable_header()->set_cluster_id(cluster);
  report.status.set_leader(1);
  return report;
}

struct Survey : testing::Test, MemberQueries {
  Survey() {
    dialog.on_pause = [this](env::Duration duration) { clock.now_ns += duration.count(); };
  }
  absl::StatusOr<pb::StatusResponse> status(const std::string& endpoint) override { return statuses[endpoint]; }
  absl::StatusOr<pb::RangeResponse> read(const std::string& endpoint) override {
    pb::RangeResponse response;
    *response.mutable_header() = statuses[endpoint].header();
    return response;
  }
  absl::StatusOr<pb::AlarmResponse> alarms(const std::string&) override {
    if (failing_proposals-- > 0) return error(EtcdError::timeout);
    return pb::AlarmResponse();
  }
  absl::StatusOr<pb::HashKVResponse> hash_keys(const std::string& endpoint, int64_t) override {
    pb::HashKVResponse response;
    *response.mutable_header() = statuses[endpoint].header();
    response.set_compact_revision(endpoint == "a" && compactions-- > 0);
    return response;
  }
  StateHashes hash_state(const std::vector<std::string>& endpoints) override {
    ++rounds;
    StateHashes hashes;
    for (const std::string& endpoint : endpoints) {
      holdfastpb::HashStateResponse response;
      (*response.mutable_hashes())["leases/7"] = endpoint == "a" ? hash_of_a() : 0;
      hashes[endpoint] = response;
      if (endpoint == "etcd") hashes[endpoint] = absl::UnimplementedError("");
    }
    return hashes;
  }

  std::map<std::string, pb::StatusResponse> statuses;
  std::function<uint32_t()> hash_of_a;
  int failing_proposals = 0, compactions = 0, rounds = 0;
  wal::FixedClock clock;
  ScriptedDialog dialog;
};

TEST_F(Survey, OnlyALastingDifferenceCounts) {
  hash_of_a = [&] { return rounds < 3; };
  EXPECT_TRUE(compare_state(*this, {"a", "b"}).different.empty());
  hash_of_a = [&] { return rounds; };
  EXPECT_THAT(compare_state(*this, {"a", "b"}).unsettled, ElementsAre("leases"));
  hash_of_a = [] { return 1; };
  const StateComparison state = compare_state(*this, {"a", "b", "c", "etcd"});
  EXPECT_EQ(list_groups(state.different.at("leases")), "a and b, c");
  EXPECT_EQ(state.compared, 3u);
  EXPECT_TRUE(state.left_out.contains("etcd"));
}

TEST_F(Survey, KeysAreHashedOnlyAtOneRevisionAndCompaction) {
  statuses["learner"].set_islearner(true);
  for (const char* voter : {"a", "b"}) statuses[voter].mutable_header()->set_revision(5);
  compactions = 2;
  EXPECT_EQ(hash_at_common_revision(*this, dialog, {"a", "b", "learner"}).value().hashes.size(), 2u);
  compactions = 100;
  EXPECT_TRUE(hash_at_common_revision(*this, dialog, {"a", "b"}).value().hashes.empty());
  EXPECT_THAT(hash_at_common_revision(*this, dialog, {"a", "behind"}),
              Fails(absl::StatusCode::kDataLoss, "revision 5 is missing at behind"));

  StateComparison state;
  add_key_hashes({{1, {{10, {"a"}}}}, {2, {{20, {"b"}}}}}, state);
  EXPECT_TRUE(state.different.empty());
  EXPECT_THAT(state.unsettled, ElementsAre("keys"));
}

TEST_F(Survey, AVoterStallsIfASecondProposalFailsToo) {
  for (const int failures : {1, 2}) {
    failing_proposals = failures;
    MemberReport voter = response_of("a", 1);
    probe_progress({*this, clock, dialog, 1s}, 0, voter);
    EXPECT_EQ(voter.stall.starts_with("a proposal through it fails"), failures == 2);
  }
}

TEST_F(Survey, ALearnerStallsIfItAppliesNothing) {
  for (const uint64_t applied : {0, 1}) {
    statuses["a"].set_raftappliedindex(applied);
    MemberReport learner = response_of("a", 1);
    learner.member.set_islearner(true);
    probe_progress({*this, clock, dialog, 1s}, 9, learner);
    EXPECT_EQ(learner.stall, applied == 0 ? "it is stuck at Raft entry 0 of 9" : "");
  }
}

TEST_F(Survey, AnotherServerIsNotMistakenForTheMember) {
  pb::Member member;
  member.set_id(2);
  member.add_clienturls("localhost");
  const auto stranger = [](const std::string& url) { return response_of(url, 2, 8); };
  EXPECT_THAT(reach_member(member, 7, {}, stranger).error, Fails(absl::StatusCode::kUnavailable, "of another cluster"));
  MemberReport found = reach_member(member, 7, {response_of("first", 1), response_of("given", 2)}, stranger);
  EXPECT_EQ(found.endpoint, "given");

  EXPECT_FALSE(add_metrics(id_metric(1) + " 1\n", found));
  EXPECT_TRUE(add_metrics(id_metric(2) +
                              " 1\nprocess_start_time_seconds 5\netcd_server_has_leader 1\n"
                              "etcd_network_active_peers{Remote=\"a\"} 1\netcd_network_active_peers{Remote=\"b\"} 0\n",
                          found));
  EXPECT_EQ(found.connected, std::set{MemberId(10)});
  MemberReport twin = found;
  EXPECT_FALSE(is_non_member(twin, {found}, 7));
  twin.metrics["process_start_time_seconds"] = 6;
  EXPECT_TRUE(is_non_member(twin, {found}, 7));
}

TEST_F(Survey, AViewFromAnotherClusterIsNotTheMembersOwn) {
  ClusterReport report{.members = {response_of("a", 1), response_of("b", 2)}};
  std::vector<holdfastpb::PeersResponse> responses(2);
  responses[0].set_status(cluster::to_json({.id = MemberId(1), .cluster = ClusterId(7)}));
  holdfastpb::PeersResponse::Peer& peer = *responses[0].add_peers();
  peer.set_member_id(2);
  peer.set_status(cluster::to_json({.id = MemberId(2), .cluster = ClusterId(8)}));
  add_views(responses, ClusterId(7), report);
  EXPECT_TRUE(report.members[0].is_own_view);
  EXPECT_TRUE(report.members[1].view.has_value());
  EXPECT_FALSE(report.members[1].is_own_view);
}

TEST_F(Survey, MembersWithALeaderArePreferred) {
  ClusterReport report{.members = {{.endpoint = "down", .error = absl::UnavailableError("")},
                                   response_of("cut off", 2),
                                   response_of("a", 1)}};
  report.members[1].status.set_leader(0);
  EXPECT_THAT(endpoints_for_advice(report), ElementsAre("a"));
  sort_by_knowledge(report.members);
  EXPECT_EQ(report.members[0].endpoint, "a");
  report.members[0].stall = "stuck";
  EXPECT_THAT(endpoints_for_advice(report), ElementsAre("a", "cut off"));
}

TEST_F(Survey, ADateShowsOnlyWholeSeconds) {
  EXPECT_EQ(clock_ahead_by_date("Thu, 01 Jan 1970 00:01:40 GMT", 100.5, 100.75), 0);
  EXPECT_EQ(clock_ahead_by_date("Thu, 01 Jan 1970 00:01:40 GMT", 89, 90), 10);
  EXPECT_EQ(clock_ahead_by_date("", 0, 0), std::nullopt);
}

TEST_F(Survey, AScrubEndsWithItsRepairsOrTheirTimeout) {
  holdfastpb::ScrubResponse state;
  state.set_passes(1);
  const auto follow = [&](const std::function<void()>& step) {
    return follow_scrub(clock, dialog, {"a", {}, {}, 1s}, [&] {
      holdfastpb::ScrubResponse before;
      before.CopyFrom(state);
      step();
      return before;
    });
  };
  EXPECT_THAT(follow([&] { state.set_record_repairs(2); }).value(),
              HasSubstr("repaired corruption in 2 database records"));
  state.set_has_corrupt_wal(true);
  EXPECT_THAT(follow([] {}), Fails(absl::StatusCode::kDataLoss, "corruption remains in the WAL"));
  EXPECT_THAT(follow([&] { state.set_started_unix_ns(1); }), Fails(absl::StatusCode::kAborted, "restarted"));
}

TEST(LoadCheck, EachThresholdCanFailTheCheck) {
  const auto judge = [](double rate, double second_put, const std::string& error) {
    LoadStatistics all, other;
    all.add("", 0.4);
    other.add(error, second_put);
    all.add(other);
    return judge_load(all, rate, 100);
  };
  EXPECT_TRUE(judge(91, 0.5, "").has_passed);
  for (const auto& [verdict, text] : {std::pair(judge(90, 0.4, ""), "Throughput too low"),
                                      {judge(91, 0.51, ""), "took too long"},
                                      {judge(91, 0.1, ""), "Stddev too high"},
                                      {judge(91, 0.4, "no"), "ERROR(no) -> 1"}}) {
    EXPECT_FALSE(verdict.has_passed);
    EXPECT_THAT(verdict.text, HasSubstr(text));
  }
}

}  // namespace
}  // namespace holdfast::doctor::survey_test
