// Tests the order of the steps of a member's replacement, its continuation, and the mistakes that it refuses.
#include "doctor/member_replacement.h"

#include "gtest/gtest.h"
#include "test/support/scripted_dialog.h"
#include "test/support/status_matchers.h"

namespace holdfast::doctor::replacement_test {
namespace {

using enum absl::StatusCode;
using testing::ElementsAre;

// Has the voters m1, m2 and m3, with the IDs 1 to 3 and the URLs u1 to u3. m1 leads. A new member starts at once.
struct Replace : testing::Test, MembershipCalls {
  Replace() {
    for (const uint64_t id : {1, 2, 3}) join(id, fmt::format("m{}", id), fmt::format("u{}", id));
  }
  pb::Member& join(uint64_t id, const std::string& name, const std::string& url) {
    pb::Member& member = members[id];
    member.set_id(id);
    member.set_name(name);
    member.add_peerurls(url);
    member.add_clienturls(std::to_string(id));
    return member;
  }

  absl::StatusOr<pb::MemberListResponse> list(Consistency, const std::string&) override {
    pb::MemberListResponse response;
    for (const auto& [id, member] : members) *response.add_members() = member;
    return response;
  }
  absl::StatusOr<pb::StatusResponse> status(const std::string& url) override {
    const uint64_t id = url.empty() ? 1 : std::stoull(url);
    if (down.contains(id)) return absl::UnavailableError("down");
    pb::StatusResponse response;
    response.mutable_header()->set_member_id(id);
    response.set_leader(1);
    return response;
  }
  std::optional<cluster::MemberStatus> view() override { return own_view; }
  ClusterReport survey() override {
    ClusterReport report;
    for (const auto& [id, member] : members) {
      const auto response = status(std::to_string(id));
      report.members.push_back(
          {.member = member, .error = response.status(), .status = response.value_or(pb::StatusResponse())});
    }
    return report;
  }
  absl::StatusOr<pb::MemberAddResponse> add(const pb::MemberAddRequest& request) override {
    if (std::ranges::any_of(down, [&](uint64_t id) { return members.contains(id); }))
      return error(EtcdError::unhealthy);
    steps.emplace_back("add");
    join(4, "m4", request.peerurls(0)).set_islearner(request.islearner());
    pb::MemberAddResponse response;
    *response.mutable_member() = members[4];
    return response;
  }
  absl::Status promote(uint64_t id) override {
    if (!members[id].islearner()) return error(EtcdError::member_not_learner);
    steps.emplace_back("promote");
    members[id].set_islearner(false);
    return promotion;
  }
  absl::Status remove(uint64_t id, const std::string&) override {
    steps.push_back(fmt::format("remove {}", id));
    members.erase(id);
    return absl::OkStatus();
  }
  absl::Status move_leader(const std::string&, uint64_t) override {
    steps.emplace_back("move leader");
    return error(EtcdError::not_leader);
  }

  absl::Status run(const std::string& old, const std::string& name, const std::string& url) {
    ASSIGN_OR_RETURN(const Replacement plan,
                     plan_replacement(*this, {old, std::strtoull(old.c_str(), nullptr, 16), name, {url}}));
    ASSIGN_OR_RETURN(const NewVoter added, replace_member(*this, dialog, plan));
    return check_replacement(*this, plan, added);
  }

  std::map<uint64_t, pb::Member> members;
  std::set<uint64_t> down;
  std::optional<cluster::MemberStatus> own_view;
  absl::Status promotion;  // the response to one that succeeds
  std::vector<std::string> steps;
  ScriptedDialog dialog;
};

TEST_F(Replace, ARunningMemberIsRemovedLast) {
  EXPECT_EQ(run("m3", "m4", "u4"), absl::OkStatus());
  EXPECT_THAT(steps, ElementsAre("add", "promote", "move leader", "remove 3"));
}

TEST_F(Replace, ADeadMemberMakesWayForTheLearner) {
  down = {3};
  EXPECT_EQ(run("m3", "m4", "u4"), absl::OkStatus());
  EXPECT_THAT(steps, ElementsAre("remove 3", "add", "promote"));
}

TEST_F(Replace, NoMemberIsRemovedThatTheQuorumNeeds) {
  down = {2, 3};
  EXPECT_THAT(run("m3", "m4", "u3"), Fails(kFailedPrecondition, "the quorum needs members that are down"));
  EXPECT_TRUE(steps.empty());
}

TEST_F(Replace, AnInterruptedRunIsContinued) {
  join(4, "m4", "u4").set_islearner(true);
  members.erase(3);
  down = {4};
  EXPECT_THAT(run("3", "m4", "u4"), Fails(kInvalidArgument, "doesn't respond"));
  down.clear();
  EXPECT_EQ(run("3", "m4", "u4"), absl::OkStatus());
  EXPECT_THAT(steps, ElementsAre("promote"));
}

TEST_F(Replace, APromotionMayHaveSucceededDespiteATimeout) {
  promotion = error(EtcdError::timeout);
  EXPECT_EQ(run("m3", "m4", "u4"), absl::OkStatus());
  EXPECT_FALSE(members.contains(3));
}

TEST_F(Replace, SomebodyElsesPromotionStopsTheRemoval) {
  promotion = error(EtcdError::learner_not_ready);
  EXPECT_THAT(run("m3", "m4", "u4"), Fails(kFailedPrecondition, "somebody else has promoted"));
  EXPECT_TRUE(members.contains(3));
}

TEST_F(Replace, MistakesChangeNothing) {
  EXPECT_THAT(run("typo", "m4", "u4"), Fails(kNotFound, "member list"));
  EXPECT_THAT(run("m3", "m4", "u3"), Fails(kInvalidArgument, "still runs at this peer URL"));
  EXPECT_THAT(run("m3", "m4", "u2"), Fails(kInvalidArgument, "belongs to the member m2"));
  EXPECT_THAT(run("m3", "m2", "u4"), Fails(kInvalidArgument, "the name m2 belongs to another member"));
  EXPECT_THAT(run("m3", "m2", "u2"), Fails(kFailedPrecondition, "is a voting member already"));
  members[2].set_name("m3");
  EXPECT_THAT(run("m3", "m4", "u4"), Fails(kInvalidArgument, "several members have this name"));
  own_view.emplace().is_auto = true;
  EXPECT_THAT(run("3", "m4", "u4"), Fails(kFailedPrecondition, "replaces members automatically"));
  EXPECT_TRUE(steps.empty());
}

TEST_F(Replace, AnOldMemberWithTheSameNameIsListedByItsId) {
  join(4, "", "u4");
  EXPECT_THAT(variables_for(list(Consistency::serializable, "")->members(), 4, "m3", "u4"),
              testing::HasSubstr("m1=u1,m2=u2,3=u3,m3=u4"));
}

TEST_F(Replace, AShellReadsTheVariablesAsText) {
  join(4, "", "u4");
  const auto variables = [&](const char* name) {
    return variables_for(list(Consistency::serializable, "")->members(), 4, name, "u4");
  };
  EXPECT_THAT(variables("m4"), testing::HasSubstr("ETCD_NAME=\"m4\"\n"));
  EXPECT_THAT(variables("$(id)"), testing::HasSubstr("ETCD_NAME='$(id)'\nETCD_INITIAL_CLUSTER='m1=u1,"));
}

}  // namespace
}  // namespace holdfast::doctor::replacement_test
