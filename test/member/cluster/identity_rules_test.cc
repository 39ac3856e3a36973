#include "cluster/identity_rules.h"

#include "gtest/gtest.h"

namespace holdfast::cluster {
namespace {

MemberStatus voter_among(uint64_t id, std::initializer_list<uint64_t> members) {
  MemberStatus status{.id = MemberId(id), .is_auto = true, .leader = MemberId(1)};
  for (const uint64_t each : members) status.members.push_back({.id = MemberId(each), .name = std::to_string(each)});
  return status;
}

TEST(IdentityRules, ACopyHasANewAddressAndAnotherClustersSettings) {
  StartSettings last{"m1", "token", {"http://a:1"}, {"http://b:1"}};
  std::vector<std::string> stored = {"http://c:1"};
  const auto is_copy = [&](const StartSettings& now) {
    return has_new_address(last, now) && !find_foreign_setting(last, now, stored).empty();
  };
  EXPECT_TRUE(is_copy({"m1", "token", {"http://x:1"}, {"http://y:1"}}));
  EXPECT_TRUE(is_copy({"m1", "token", {"http://x:1"}, {}}));
  EXPECT_TRUE(is_copy({"m1", "staging", {"http://x:1"}, {"http://b:1"}}));
  EXPECT_TRUE(is_copy({"default", "token", {"http://localhost:2380"}, {}})) << "on a laptop";
  EXPECT_FALSE(is_copy({"m1", "other", {"http://localhost:2380"}, {}})) << "the flags were removed";
  EXPECT_FALSE(is_copy({"m1", "other", {"https://a:1"}, {}})) << "TLS was enabled";
  EXPECT_FALSE(is_copy({"m1", "token", {"http://x:1"}, {"http://b:1"}})) << "a move with a stale list";
  EXPECT_FALSE(is_copy({"m1", "token", {"http://x:1"}, {"http://c:1"}})) << "a move";
  last.peer_urls.clear();
  EXPECT_FALSE(is_copy({"m1", "token", {"http://x:1"}, {}})) << "kubeadm's first member moves";
  EXPECT_TRUE(is_copy({"staging", "token", {"http://x:1"}, {}}));
  stored.clear();
  EXPECT_FALSE(is_copy({"m1", "staging", {"http://x:1"}, {"http://y:1"}})) << "a single member";
}

TEST(IdentityRules, AStrayForcedClusterSupersedesNobodyByGrowing) {
  const std::vector<std::string> urls = {"http://a:1"};
  MemberStatus self = voter_among(1, {1, 2, 3}), other = voter_among(3, {3, 4});
  other.removed = {MemberId(1), MemberId(2)};
  EXPECT_FALSE(has_superseded(other, self, urls));
  other.members.back().peer_urls = urls;
  EXPECT_TRUE(has_superseded(other, self, urls));
}

TEST(IdentityRules, OnlyALaterHistoryContradictsASoleVoter) {
  MemberStatus self = voter_among(1, {1}), other = voter_among(2, {1, 2, 3});
  const auto contradicts = [&](const std::set<MemberId>& pending) {
    return !find_contradiction(self, Index(10), pending, other).empty();
  };
  EXPECT_TRUE(contradicts({MemberId(2)}));
  EXPECT_FALSE(contradicts({MemberId(2), MemberId(3)}));
  other.applied = Index(11);
  EXPECT_TRUE(contradicts({MemberId(2), MemberId(3)}));
  self.removed = {MemberId(3)};
  EXPECT_FALSE(contradicts({})) << "--force-new-cluster";
  self.removed.clear();
  other.cluster = ClusterId(7);
  EXPECT_FALSE(contradicts({}));
}

TEST(IdentityRules, DetachedMembersRestartOneAtATime) {
  DetachedMember member{.self = voter_among(2, {1, 2, 3})};
  MemberStatuses others = {{MemberId(1), voter_among(1, {1, 2, 3})}, {MemberId(3), voter_among(3, {1, 2, 3})}};
  const auto restarts = [&](bool is_first_detached, bool is_third_detached) {
    others[MemberId(1)]->is_detached = is_first_detached;
    others[MemberId(3)]->is_detached = is_third_detached;
    return reason_to_stay(member, others).empty();
  };
  EXPECT_TRUE(restarts(false, false));
  EXPECT_TRUE(restarts(false, true));
  EXPECT_FALSE(restarts(true, false));
  EXPECT_FALSE(restarts(true, true));
  member.has_bootstrapped = true;
  EXPECT_FALSE(restarts(true, true)) << "the paths may lead to older copies";
  member.found_cluster = ClusterId(7);
  EXPECT_TRUE(restarts(true, true)) << "all volumes were late";
  EXPECT_FALSE(restarts(false, false)) << "the wrong volume was mounted";
  member.found_cluster = {};
  member.self.is_auto = false;
  EXPECT_FALSE(restarts(false, false));
  member.self.is_auto = true;
  others[MemberId(1)]->state = MemberStatus::State::unusable;
  EXPECT_FALSE(restarts(false, false));
}

}  // namespace
}  // namespace holdfast::cluster
