#include "jobs/database_repair.h"

#include <gtest/gtest.h>

namespace holdfast::jobs {
namespace {

// Member 1 is corrupt, and has stopped applying entries at index 10.
class PeersKeepQuorum : public testing::Test {
 protected:
  cluster::MemberStatus& report(uint64_t id, uint64_t applied, const std::vector<uint64_t>& voters,
                                const std::vector<uint64_t>& connected) {
    cluster::MemberStatus status{
        .id = MemberId(id), .cluster = ClusterId(7), .leader = MemberId(id), .applied = Index(applied)};
    for (const uint64_t voter : voters) status.members.push_back({.id = MemberId(voter)});
    for (const uint64_t peer : connected) status.connected.insert(MemberId(peer));
    return *(peers_[MemberId(id)] = status);
  }
  bool may_restart() const { return peers_keep_quorum(MemberId(1), ClusterId(7), Index(10), peers_); }

  cluster::MemberStatuses peers_;
};

TEST_F(PeersKeepQuorum, IfAVoterHasBeenReplaced) {
  report(2, 20, {1, 2, 3}, {1});
  EXPECT_FALSE(may_restart()) << "member 3 is down";
  report(2, 30, {1, 2, 4}, {1});
  EXPECT_FALSE(may_restart()) << "so is its replacement";
  report(2, 30, {1, 2, 4}, {1, 4});
  EXPECT_TRUE(may_restart());
}

TEST_F(PeersKeepQuorum, NotWhileAReplacementLeavesTwoVoters) {
  report(2, 20, {1, 2}, {1});
  EXPECT_FALSE(may_restart());
  report(2, 30, {1, 2, 4}, {1, 4}).members.back().is_learner = true;
  EXPECT_FALSE(may_restart());
}

TEST_F(PeersKeepQuorum, NotThroughALearner) {
  report(2, 20, {1, 2, 3, 4}, {1, 4}).members.back().is_learner = true;
  EXPECT_FALSE(may_restart());
}

TEST_F(PeersKeepQuorum, ByTheNewestReport) {
  report(2, 20, {1, 2, 3}, {1, 3});
  report(3, 30, {1, 2, 3, 4, 5}, {1, 2});
  EXPECT_FALSE(may_restart());
}

TEST_F(PeersKeepQuorum, NotByTheReportOfAFork) {
  report(2, 20, {1, 2, 3}, {1});
  report(3, 30, {3}, {});
  EXPECT_FALSE(may_restart());
}

TEST_F(PeersKeepQuorum, NotThroughAVoterThatIsCutOffOrStopping) {
  report(2, 20, {1, 2, 3}, {1, 3});
  peers_[MemberId(3)] = absl::UnavailableError("no route");
  EXPECT_FALSE(may_restart());
  report(3, 15, {1, 2, 3}, {2}).is_stopping = true;
  EXPECT_FALSE(may_restart());
  peers_[MemberId(3)] = absl::UnimplementedError("it runs etcd");
  EXPECT_TRUE(may_restart());
}

TEST_F(PeersKeepQuorum, NotWithoutAValidAndNewerReport) {
  peers_[MemberId(3)] = absl::UnavailableError("down");
  EXPECT_FALSE(may_restart());
  report(2, 10, {1, 2, 4}, {4});
  EXPECT_FALSE(may_restart());
  report(2, 20, {1, 2, 4}, {4}).cluster = ClusterId(8);
  EXPECT_FALSE(may_restart());
  report(2, 20, {1, 2, 4}, {4}).leader = {};
  EXPECT_FALSE(may_restart());
  report(2, 20, {1, 2, 4}, {4}).has_other_history = true;
  EXPECT_FALSE(may_restart());
  report(2, 20, {1, 2, 4}, {4}).id = MemberId(4);
  EXPECT_FALSE(may_restart());
  report(2, 20, {1, 2, 4}, {4}).state = cluster::MemberStatus::State::starting;
  EXPECT_FALSE(may_restart());
}

}  // namespace
}  // namespace holdfast::jobs
