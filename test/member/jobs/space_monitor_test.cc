// Tests warnings about the quota, full disks, and the NOSPACE alarm.
#include "jobs/space_monitor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "jobs/emergency_compactor.h"
#include "test/member/server/v3_world.h"

namespace holdfast::jobs {
namespace {

using std::chrono::seconds;

// Only knows the space of the disk.
class Disk : public env::FileSystem {
 public:
  absl::StatusOr<std::unique_ptr<env::File>> open(const std::string&, env::OpenMode) override { return none(); }
  absl::Status rename(const std::string&, const std::string&) override { return none(); }
  absl::Status remove(const std::string&) override { return none(); }
  absl::Status remove_all(const std::string&) override { return none(); }
  absl::Status create_directories(const std::string&) override { return none(); }
  absl::Status sync_directory(const std::string&) override { return none(); }
  absl::StatusOr<std::vector<std::string>> list(const std::string&) override { return none(); }
  absl::StatusOr<bool> exists(const std::string&) override { return none(); }
  absl::StatusOr<bool> is_directory(const std::string&) override { return none(); }
  absl::StatusOr<env::DiskSpace> disk_space(const std::string&) override { return space; }

  env::DiskSpace space{uint64_t{100} << 30, uint64_t{50} << 30};

 private:
  static absl::Status none() { return absl::UnimplementedError(""); }
};

class SpaceMonitorTest : public testing::Test {
 protected:
  static constexpr int64_t kQuota = 1'000'000;

  void start(bool like_etcd = false) {
    config_.space_check_interval = seconds(1);
    config_.quota_backend_bytes = kQuota;
    config_.quota_like_etcd = like_etcd;
    monitor_ = std::make_unique<SpaceMonitor>(
        SpaceMonitor::Parts{.config = config_,
                            .executor = w_.world.background,
                            .proposer = w_.proposer,
                            .member = w_.member,
                            .step_down =
                                [this](cluster::StepDownReason reason, server::LeaderTransfer::Done done) {
                                  step_downs_.push_back(reason);
                                  done(absl::OkStatus());
                                },
                            .files = disk_,
                            .process = w_.world.process,
                            .get_statuses =
                                [this](UniqueFunction<void(cluster::MemberStatuses)> done) {
                                  w_.world.background.post([this, done = std::move(done)]() mutable {
                                    cluster::MemberStatuses all = others_;
                                    all[MemberId(0xfff)] = status_of(0xfff, !etcd_, false);
                                    done(all);
                                  });
                                },
                            .publish = [this](bool, bool stops_puts) { stops_puts_ = stops_puts; },
                            .metrics = w_.metrics,
                            .log = w_.log});
    monitor_->start();
    w_.world.pass(seconds(1));
  }
  static absl::StatusOr<cluster::MemberStatus> status_of(uint64_t id, bool is_holdfast, bool has_full_disk) {
    if (!is_holdfast) return absl::UnimplementedError("etcd");
    return cluster::MemberStatus{.id = MemberId(id), .has_full_disk = has_full_disk};
  }
  void raise() { w_.member.alarms_now.push_back({MemberId(0xabc), apply::AlarmType::nospace}); }
  void add_voter(uint64_t id, bool is_holdfast, bool has_full_disk) {
    membership::RecordChanges records;
    w_.member.cluster_now->add({.id = MemberId(id), .peer_urls = {fmt::format("http://v{}", id)}}, records);
    others_[MemberId(id)] = status_of(id, is_holdfast, has_full_disk);
  }
  bool has_alarm() const { return !w_.member.alarms_now.empty(); }

  server::V3World w_;
  Disk disk_;
  bool etcd_ = false;  // the other member is one of etcd
  bool stops_puts_ = false;
  cluster::MemberStatuses others_;
  std::vector<cluster::StepDownReason> step_downs_;  // this member leads again at once
  cluster::MemberConfig config_;
  std::unique_ptr<SpaceMonitor> monitor_;
};

TEST_F(SpaceMonitorTest, WarnsFrom80PercentOn) {
  w_.member.size = kQuota * 79 / 100;
  start();
  EXPECT_EQ(w_.metrics.value("holdfast_server_space_warning{}"), 0);
  EXPECT_TRUE(w_.log.lines().empty());
  w_.member.size = kQuota * 81 / 100;
  w_.world.pass(seconds(10));
  EXPECT_EQ(w_.metrics.value("holdfast_server_space_warning{}"), 1);
  EXPECT_EQ(w_.metrics.value("holdfast_server_quota_used_ratio{}"), 0.81);
  ASSERT_EQ(w_.log.lines().size(), 1u);  // not each second
  EXPECT_THAT(w_.log.lines()[0], testing::HasSubstr("used-percent=81"));
}

TEST_F(SpaceMonitorTest, EndsTheRetentionForWatchersBeforeTheDiskIsFull) {
  const std::shared_ptr<mvcc::Store> store = w_.member.store();
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(0));
  store->retain(watcher);
  ASSERT_TRUE(store->compact(store->current_revision(), {}).ok());
  start();
  EXPECT_GT(store->watcher_allowance().total, mvcc::CompactionDelay::kUrgentDelay);
  disk_.space.available_bytes = 3 * disk_.space.low_bytes();
  w_.world.pass(seconds(1));
  EXPECT_TRUE(!store->is_compacting() || store->watcher_allowance().total == mvcc::CompactionDelay::kUrgentDelay);
  EXPECT_FALSE(has_alarm());
}

TEST_F(SpaceMonitorTest, ClearsItsAlarmWhenThereIsSpaceAgain) {
  raise();
  w_.member.size = kQuota;
  start();
  EXPECT_TRUE(has_alarm());
  w_.member.size = kQuota * 6 / 10;  // a large request doesn't fit
  w_.world.pass(seconds(2));
  EXPECT_TRUE(has_alarm());
  w_.member.size = kQuota / 2;
  w_.world.pass(seconds(2));
  EXPECT_FALSE(has_alarm());
}

TEST_F(SpaceMonitorTest, TheLeaderClearsTheAlarmOfAMemberThatIsDown) {
  add_voter(1, true, false);
  w_.member.alarms_now.push_back({MemberId(1), apply::AlarmType::nospace});
  start();
  w_.world.pass(seconds(10));
  EXPECT_TRUE(has_alarm());
  others_[MemberId(1)] = absl::UnavailableError("");
  w_.world.pass(seconds(10));
  EXPECT_FALSE(has_alarm());
}

TEST_F(SpaceMonitorTest, TheLeaderClearsTheAlarmIfAnotherProcessRespondsOrItsOwnerIsStarting) {
  add_voter(1, true, false);
  start();
  for (const cluster::MemberStatus& status :
       {cluster::MemberStatus{.state = cluster::MemberStatus::State::starting, .id = MemberId(1)},
        cluster::MemberStatus{.id = MemberId(2)}}) {
    others_[MemberId(1)] = status;
    w_.member.alarms_now.push_back({MemberId(1), apply::AlarmType::nospace});
    w_.world.pass(seconds(10));
    EXPECT_FALSE(has_alarm());
  }
}

TEST(EmergencyCompaction, NeedsAFullMajorityAndEnoughHistory) {
  const MemberId a(1), b(2), c(3);
  SpaceReport report{100'000'000, {.live_bytes = 92'000'000, .bytes = 100'000'000}, {a, b, c}, {}};
  report.statuses[a] = cluster::MemberStatus{.id = a, .compacts_at_bytes = 100'000'000};
  report.statuses[b] = cluster::MemberStatus{.id = b, .compacts_at_bytes = 200'000'000};
  report.statuses[c] = absl::UnavailableError("");
  EXPECT_THAT(reason_to_keep_history(report), testing::StartsWith("no majority"));
  report.statuses[b]->compacts_at_bytes = 100'000'000;
  EXPECT_EQ(reason_to_keep_history(report), "");
  report.usage.live_bytes = 96'000'000;
  EXPECT_THAT(reason_to_keep_history(report), testing::HasSubstr("too little history"));
  report.statuses[c] = cluster::MemberStatus{.id = c, .has_full_disk = true, .compacts_at_bytes = 1 << 30};
  report.statuses.erase(b);
  for (const int64_t live_bytes : {60'000'000, 40'000'000}) {
    report.usage.live_bytes = live_bytes;
    EXPECT_EQ(reason_to_keep_history(report).empty(), live_bytes < report.size / 2);
  }
  report.statuses[c] = absl::UnimplementedError("");
  EXPECT_THAT(reason_to_keep_history(report), testing::StartsWith("a member runs etcd"));
}

TEST_F(SpaceMonitorTest, KeepsTheAlarmInAMixedCluster) {
  raise();
  etcd_ = true;
  start();
  w_.world.pass(seconds(10));
  EXPECT_TRUE(has_alarm());
}

TEST_F(SpaceMonitorTest, KeepsTheAlarmLikeEtcd) {
  raise();
  start(true);
  w_.world.pass(seconds(10));
  EXPECT_TRUE(has_alarm());
}

TEST_F(SpaceMonitorTest, AFullDiskRaisesTheAlarm) {
  disk_.space.available_bytes = 1 << 20;
  start();
  w_.world.pass(seconds(1));
  EXPECT_TRUE(has_alarm() && stops_puts_);
  disk_.space.available_bytes = uint64_t{1} << 30;
  w_.world.pass(seconds(2));
  EXPECT_FALSE(has_alarm() || stops_puts_);
}

TEST_F(SpaceMonitorTest, TransfersLeadershipAgainWhileOthersWithSpaceAreAMajority) {
  for (uint64_t id = 1; id <= 4; ++id) add_voter(id, true, id == 1);
  w_.member.full = true;
  start();
  w_.world.pass(seconds(5));
  EXPECT_FALSE(has_alarm());
  EXPECT_GT(step_downs_.size(), 2u);
  EXPECT_THAT(step_downs_, testing::Each(cluster::StepDownReason::full_disk));
  others_[MemberId(2)]->has_full_disk = true;
  w_.world.pass(seconds(2));
  EXPECT_TRUE(has_alarm());
}

class FullDiskWhileAPeerIsDown : public SpaceMonitorTest {
 protected:
  // Raises the alarm because one of three voters is down.
  void raise_alarm(bool like_etcd = false) {
    for (uint64_t id = 1; id <= 2; ++id) add_voter(id, true, false);
    others_[MemberId(1)] = absl::UnavailableError("");
    w_.member.full = true;
    start(like_etcd);
    w_.world.pass(seconds(10));
    ASSERT_TRUE(has_alarm() && stops_puts_);
  }
  void let_peer_return(absl::StatusOr<cluster::MemberStatus> status = status_of(1, true, false)) {
    others_[MemberId(1)] = std::move(status);
    w_.world.pass(seconds(5));
  }
};

TEST_F(FullDiskWhileAPeerIsDown, TheAlarmEndsWhenAMajorityHasSpaceAgain) {
  raise_alarm();
  let_peer_return();
  EXPECT_FALSE(has_alarm() || stops_puts_);
  EXPECT_FALSE(step_downs_.empty());
}

TEST_F(FullDiskWhileAPeerIsDown, TheAlarmStaysIfTheQuotaIsExhausted) {
  w_.member.size = kQuota;
  raise_alarm();
  let_peer_return();
  EXPECT_TRUE(has_alarm());
}

TEST_F(FullDiskWhileAPeerIsDown, TheAlarmStaysInAMixedCluster) {
  etcd_ = true;
  raise_alarm();
  let_peer_return();
  EXPECT_TRUE(has_alarm());
}

TEST_F(FullDiskWhileAPeerIsDown, ExitsOnlyForPeersThatCanVoteAndReportTheirSpace) {
  raise_alarm();
  w_.member.waits = true;
  let_peer_return(absl::UnavailableError(""));
  let_peer_return(status_of(1, false, false));
  for (const auto flag : {&cluster::MemberStatus::lacks_entries, &cluster::MemberStatus::is_stopping}) {
    cluster::MemberStatus status{.id = MemberId(1)};
    status.*flag = true;
    let_peer_return(status);
  }
  EXPECT_TRUE(has_alarm() && step_downs_.empty());
  EXPECT_THROW(let_peer_return(), std::runtime_error);
}

TEST_F(FullDiskWhileAPeerIsDown, TheAlarmStaysLikeEtcd) {
  raise_alarm(true);
  let_peer_return();
  EXPECT_TRUE(has_alarm());
}

TEST_F(SpaceMonitorTest, RaisesTheAlarmIfLeadershipComesBackFromEtcd) {
  for (uint64_t id = 1; id <= 2; ++id) add_voter(id, false, false);
  w_.member.full = true;
  start();
  w_.world.pass(seconds(3));
  EXPECT_EQ(step_downs_.size(), 1u);
  EXPECT_TRUE(has_alarm());
}

TEST_F(SpaceMonitorTest, TheReserveOfTheDatabaseCountsAsFull) {
  w_.member.full = true;
  start();
  w_.world.pass(seconds(1));
  EXPECT_TRUE(has_alarm());
}

}  // namespace
}  // namespace holdfast::jobs
