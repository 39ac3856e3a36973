// Tests that a leader which no longer applies entries hands leadership over.
#include "jobs/stall_monitor.h"

#include <gtest/gtest.h>

#include "server/leader_transfer.h"
#include "test/member/server/v3_world.h"

namespace holdfast::jobs {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class StallMonitorTest : public testing::Test {
 protected:
  StallMonitorTest() {
    membership::RecordChanges records;
    w_.member.cluster_now->add({.id = MemberId(2), .peer_urls = {"http://p3"}}, records);
  }
  StallMonitor::Parts parts() {
    return {.executor = w_.world.background,
            .member = w_.member,
            .apply_cpu_time = [this] { return cpu_time_(); },
            .step_down =
                [this](cluster::StepDownReason reason, server::LeaderTransfer::Done done) {
                  ++transfers_;
                  EXPECT_EQ(reason, cluster::StepDownReason::slow_disk);
                  done(absl::OkStatus());
                },
            .publish_slow_disk = [this](bool slow) { slow_disk_ = slow; },
            .log = w_.log};
  }

  server::V3World w_;  // has applied 11 of 12 entries
  std::function<env::Duration()> cpu_time_ = [] { return env::Duration{}; };
  int transfers_ = 0;
  bool slow_disk_ = false;
  StallMonitor monitor_{parts(), {milliseconds(100), seconds(2)}};
};

TEST_F(StallMonitorTest, TransfersLeadershipAfterTwoElectionTimeouts) {
  monitor_.start();
  w_.world.pass(milliseconds(1900));
  EXPECT_EQ(transfers_, 0);
  w_.world.pass(milliseconds(500));
  EXPECT_EQ(transfers_, 1);
}

TEST_F(StallMonitorTest, PausesBetweenTries) {
  monitor_.start();
  w_.world.pass(seconds(11));
  EXPECT_EQ(transfers_, 1);
  w_.world.pass(seconds(5));
  EXPECT_EQ(transfers_, 2);
}

TEST_F(StallMonitorTest, AFollowerRemembersItsSlowDisk) {
  w_.member.leader_id = 2;
  ManualExecutor writer(w_.world.clock);
  StallMonitor::Parts with_writer = parts();
  with_writer.disk_writers = {&writer};
  StallMonitor monitor(with_writer, {milliseconds(100), seconds(2)});
  monitor.start();
  w_.world.pass(milliseconds(800));
  EXPECT_FALSE(slow_disk_);
  w_.world.pass(milliseconds(400));
  for (int half_seconds = 0; half_seconds < 22; ++half_seconds) {
    EXPECT_TRUE(slow_disk_ || half_seconds >= 19);
    writer.run();
    w_.world.pass(milliseconds(500));
  }
  EXPECT_FALSE(slow_disk_);
}

TEST_F(StallMonitorTest, SlowEntryIsNotAStall) {
  cpu_time_ = [this] { return w_.world.clock.now() - env::Instant{}; };
  monitor_.start();
  w_.world.pass(seconds(10));
  EXPECT_EQ(transfers_, 0);
}

TEST_F(StallMonitorTest, FollowersWait) {
  w_.member.leader_id = 2;
  monitor_.start();
  w_.world.pass(seconds(10));
  EXPECT_EQ(transfers_, 0);
}

TEST_F(StallMonitorTest, TransfersLeadershipIfADiskHangs) {
  cpu_time_ = [this] { return w_.world.clock.now() - env::Instant{}; };
  ManualExecutor writer(w_.world.clock);
  StallMonitor::Parts with_writer = parts();
  with_writer.disk_writers = {&writer};
  StallMonitor monitor(with_writer, {milliseconds(100), seconds(2)});
  monitor.start();
  for (int i = 0; i < 5; ++i) {
    w_.world.pass(milliseconds(1500));
    writer.run();
  }
  EXPECT_EQ(transfers_, 0);
  w_.world.pass(milliseconds(2500));
  EXPECT_EQ(transfers_, 1);
}

}  // namespace
}  // namespace holdfast::jobs
