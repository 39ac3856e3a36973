// Tests the steps by which a cluster follows its list of wanted members. Members are letters, and `a` leads.
#include "cluster/membership_plan.h"

#include <map>

#include "gtest/gtest.h"

namespace holdfast::cluster {
namespace {

class MembershipPlanTest : public testing::Test {
 protected:
  using Status = MemberStatus;
  static std::vector<std::string> urls_of(char name) { return {std::string("http://") + name + ":1"}; }
  static membership::InitialCluster list_of(std::string_view names) {
    membership::InitialCluster list;
    for (const char name : names) list[{name}] = urls_of(name);
    return list;
  }
  // All members run, and all other wanted machines wait.
  void set_up(std::string_view voters, std::string_view wanted, std::string_view learners = "") {
    statuses.clear();
    input = {.removes_unwanted = true};
    input.self = {.id = MemberId('a'), .is_auto = true, .wanted = list_of(wanted), .leader = MemberId('a')};
    for (const char name : wanted) wipe(name);
    for (const char name : std::string(voters) + std::string(learners)) {
      input.self.members.push_back({MemberId(name), urls_of(name), learners.find(name) != learners.npos, {name}});
      input.self.connected.insert(MemberId(name));
      statuses[name] = {
          .id = MemberId(name), .name = {name}, .is_auto = true, .wanted = list_of(wanted), .leader = MemberId('a')};
    }
    input.probe_acks = input.self.connected;
  }
  void stop(char name) {
    input.self.connected.erase(MemberId(name));
    statuses.erase(name);
  }
  Status& wipe(char name) {
    stop(name);
    return statuses[name] = {Status::State::empty, MemberId(1000 + name), {name}, {}, true, "", input.self.wanted};
  }
  std::string step() {
    input.participants = list_participants(input.self.wanted, input.self.members);
    for (Participant& each : input.participants)
      if (statuses.contains(each.name[0]) && each.name != "a") each.status = statuses[each.name[0]];
    const MembershipStep next = plan_next_step(input);
    constexpr const char* kActions[] = {"", "add ", "promote ", "remove ", "hand over to ", "move to ", "probe with "};
    if (next.action == MembershipStep::Action::none) return next.reason;
    return kActions[static_cast<int>(next.action)] + next.member.peer_urls.front().substr(7, 1);
  }

  PlanInput input;
  std::map<char, Status> statuses;
};

TEST_F(MembershipPlanTest, ASilentMemberStaysUntilItsMachineRespondsUnderAnotherId) {
  set_up("abc", "abc");
  stop('c');
  EXPECT_EQ(step(), "");
  wipe('c').token = "other";
  EXPECT_EQ(step(), "c has a different --initial-cluster-token");
  wipe('c').wanted = list_of("xyz");
  EXPECT_EQ(step(), "c lists no member of this cluster");
  wipe('c').name = "x";
  EXPECT_EQ(step(), "c has the URL of x");
  wipe('c');
  EXPECT_EQ(step(), "remove c");
  input.self.connected.insert(MemberId('c'));
  EXPECT_EQ(step(), "c has no data, but its previous process is still connected");
}

TEST_F(MembershipPlanTest, TheLastMemberWithWritesThatTheBackupLacksStays) {
  const auto set_backup = [&](std::string_view old, uint64_t end) {
    for (auto& [name, status] : statuses) {
      Status& each = name == 'a' ? input.self : status;
      each.backup = "{}";
      each.backup_from = Index(old.contains(name) ? 5 : 100);
      each.backup_end = Index(old.contains(name) ? end : 0);
    }
  };
  const std::string waits = "e is due for removal, but " + std::string(kNeededByBackup);
  set_up("abcde", "abc");
  set_backup("de", 50);
  EXPECT_EQ(step(), "remove d");
  set_up("abce", "abc");
  for (const uint64_t end : {0, 5, 99}) {
    set_backup("e", end);
    EXPECT_EQ(step(), waits) << end;
  }
  set_backup("e", 100);
  EXPECT_EQ(step(), "remove e") << "the backup has caught up";
  set_backup("e", 4);
  EXPECT_EQ(step(), "remove e") << "its WAL doesn't reach back either";
  set_backup("ce", 50);
  EXPECT_EQ(step(), "remove e");
  statuses['c'].has_other_history = true;
  EXPECT_EQ(step(), waits);
  statuses['c'].has_other_history = false;
  stop('e');
  EXPECT_EQ(step(), "remove e") << "a dead member needn't wait while another has the writes";
  set_backup("", 0);
  EXPECT_EQ(step(), waits) << "it may be restarting";
  input.gone = {MemberId('e')};
  EXPECT_EQ(step(), "remove e");

  set_up("abcd", "bcd");
  set_backup("a", 50);
  EXPECT_TRUE(step().ends_with(kNeededByBackup));
  for (auto& [name, status] : statuses) status.backup = "", status.backup_from = {};
  EXPECT_EQ(step(), "hand over to b") << "the new members have no backup";
  set_up("abc", "abc");
  set_backup("c", 50);
  wipe('c');
  EXPECT_EQ(step(), "remove c");
}

TEST_F(MembershipPlanTest, WaitsForAVolumeThatItHadOrThatAnotherMemberHas) {
  set_up("abc", "abc");
  const auto waits = [&](env::MountPoint wiped, env::MountPoint other) {
    input.self.mount_points = wipe('c').mount_points = {{"/", 0, "/db"}, std::move(wiped)};  // the second is the WAL's
    statuses['b'].mount_points = {{"/"}, std::move(other)};
    return step().find("Mount its volume") != std::string::npos;
  };
  EXPECT_FALSE(waits({"/var/"}, {"/var/"}));
  EXPECT_TRUE(waits({"/var/"}, {"/var/lib/"}));
  EXPECT_FALSE(waits({"/data/"}, {"/var/lib/"}));
  EXPECT_TRUE(waits({"/data/", 3}, {"/data/", 0}));  // containers
  EXPECT_FALSE(waits({"/data/", 3}, {"/data/", 3}));
  EXPECT_FALSE(waits({"/data/", 3}, {"/"}));
  EXPECT_FALSE(waits({}, {"/data/"}));

  input.former_mount_points[MemberId('c')] = {{"/"}, {"/data/", 2}};
  EXPECT_FALSE(waits({"/data/", 2}, {"/data/", 0}));
  EXPECT_TRUE(waits({"/"}, {"/"}));
  EXPECT_FALSE(waits({"/", 0, "/other/wal"}, {"/"}));
}

TEST_F(MembershipPlanTest, FollowsAMemberToItsNewUrl) {
  set_up("abc", "abc");
  input.self.members[2].peer_urls = urls_of('x');
  input.self.members[2].name = "x";  // so that step() gives that URL no response
  EXPECT_EQ(step(), "move to c");
  statuses['x'] = statuses['c'];
  EXPECT_EQ(step(), "") << "it answers at both";
  statuses.erase('x');
  statuses['b'].wanted = list_of("abx");
  EXPECT_EQ(step(), "c has moved, but not in the list of b") << "this leader may be a clone";
  input.removes_unwanted = false;
  EXPECT_EQ(step(), "c has a stored URL that differs from the list; see `member update`");
}

TEST_F(MembershipPlanTest, AUrlMayGetAnotherOwner) {
  set_up("abc", "abcd");
  input.self.members[2].peer_urls = urls_of('d');
  input.self.connected.erase(MemberId('c'));
  EXPECT_EQ(step(), "move to c") << "c has moved, and the empty d has its former URL";
  stop('c');
  EXPECT_EQ(step(), "d is at a URL that is still stored for c; c doesn't respond (it wasn't asked)");

  set_up("abc", "ac");
  stop('b');
  input.self.connected.erase(MemberId('c'));
  std::swap(input.self.members[1].peer_urls, input.self.members[2].peer_urls);
  input.self.members[2].name = "x";
  EXPECT_EQ(step(), "remove c") << "c has moved to the URL of the dead b, which goes first";

  set_up("abc", "abc");
  std::swap(input.self.members[1].peer_urls, input.self.members[2].peer_urls);
  EXPECT_EQ(step(), "b is at a URL that is still stored for c; c is at a URL that is still stored for b");
}

TEST_F(MembershipPlanTest, GrowsByOneLearnerAtATime) {
  set_up("a", "abc");
  EXPECT_EQ(step(), "add b");
  set_up("a", "abc", "b");
  EXPECT_EQ(step(), "b is catching up; c waits until there are fewer learners than --max-learners");
  input.caught_up = {MemberId('b')};
  EXPECT_EQ(step(), "promote b");
  statuses['b'].is_auto = false;
  EXPECT_NE(step().find("promoted by hand"), std::string::npos);
  stop('b');
  input.abandoned = {MemberId('b')};
  EXPECT_EQ(step(), "remove b");
}

TEST_F(MembershipPlanTest, RemovesTheDeadFirstAndTheLeaderNever) {
  set_up("abcde", "bc");
  stop('e');
  EXPECT_EQ(step(), "remove e");
  set_up("abcd", "bc");
  EXPECT_EQ(step(), "remove d");
  set_up("abc", "bc");
  statuses['c'].leader_priority = 2;
  EXPECT_EQ(step(), "hand over to c");
  input.removes_unwanted = false;
  EXPECT_EQ(step(), "");
}

TEST_F(MembershipPlanTest, TheRemainingVotersMustHaveSavedAProbe) {
  set_up("abc", "ab");
  input.probe_acks.reset();
  EXPECT_EQ(step(), "probe with a");
  input.probe_acks = {MemberId('a'), MemberId('c')};
  EXPECT_EQ(step(), "c is due for removal, but the quorum needs it; b hasn't saved the last entry");
  input.probe_acks = {MemberId('a'), MemberId('b')};
  EXPECT_EQ(step(), "remove c");
}

TEST_F(MembershipPlanTest, DoesntShrinkOntoAMemberThatMayLoseItsData) {
  set_up("ab", "b");
  statuses['b'].is_detached = true;
  EXPECT_EQ(step(), "a is due for removal, but the quorum needs it; b has a corrupt or replaced data directory");
  set_up("abc", "ab");
  input.self.has_corruption = true;
  EXPECT_EQ(step(), "c is due for removal, but the quorum needs it; a has a corrupt or replaced data directory");
  stop('c');
  EXPECT_EQ(step(), "remove c");
}

TEST_F(MembershipPlanTest, ARemovalWaits) {
  set_up("abc", "ab");
  stop('b');
  EXPECT_EQ(step(), "c is due for removal, but the quorum needs it");
  set_up("abc", "ab");
  statuses['b'].wanted = list_of("abc");
  EXPECT_EQ(step(), "c is due for removal, but is still in the list of b");
  set_up("abc", "abx");  // a typo
  stop('x');
  EXPECT_EQ(
      step(),
      "x doesn't respond (it wasn't asked); c is due for removal, but stays until all desired members are voters");
}

TEST_F(MembershipPlanTest, AListMaySpellAUrlDifferently) {
  set_up("abc", "abc");
  input.self.members.back().peer_urls = {"http://10.0.0.3:1"};
  EXPECT_EQ(step(), "");
  wipe('c');
  EXPECT_EQ(step(), "remove 1");
}

TEST_F(MembershipPlanTest, AMemberAtTwoListedUrlsCountsOnce) {
  set_up("abc", "abd");
  statuses['d'] = statuses['b'];
  EXPECT_EQ(step(), "d has the URL of b; c is due for removal, but stays until all desired members are voters");
}

}  // namespace
}  // namespace holdfast::cluster
