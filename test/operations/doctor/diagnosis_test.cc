#include "doctor/diagnosis.h"

#include "gtest/gtest.h"

namespace holdfast::doctor {

namespace {

// A healthy cluster of three members. The tests break it.
ClusterReport healthy() {
  ClusterReport cluster;
  for (const uint64_t id : {1, 2, 3}) {
    MemberReport report;
    report.member.set_id(id);
    report.member.set_name("m" + std::to_string(id));
    report.endpoint = "https://" + report.member.name() + ":2379";
    report.status.set_version("3.7.4");
    report.status.set_leader(1);
    report.status.set_raftindex(1'000'000);
    report.status.set_raftappliedindex(1'000'000);
    report.status.set_dbsize(1'000'000);
    report.status.set_dbsizeinuse(900'000);
    report.status.set_dbsizequota(100'000'000);
    report.alarms = pb::AlarmResponse();
    report.hash.emplace().set_hash(7);
    report.connected = {MemberId(1), MemberId(2), MemberId(3)};
    report.clock_ahead = 0.5;
    report.certificate_days = 200;
    report.metrics = {{"process_open_fds", 20},
                      {"process_max_fds", 1000},
                      {"etcd_debugging_mvcc_current_revision", 5'000'000},
                      {"etcd_debugging_mvcc_compact_revision", 4'990'000},
                      {"etcd_debugging_mvcc_keys_total", 100},
                      {"etcd_disk_wal_fsync_duration_seconds_count", 1000},
                      {"etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.002\"}", 900},
                      {"etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.004\"}", 995},
                      {"etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}", 1000}};
    cluster.members.push_back(std::move(report));
  }
  return cluster;
}

// "critical member-down, note even-voters"
std::string summary(const ClusterReport& cluster) {
  std::string text;
  for (const Finding& finding : diagnose(cluster, {})) {
    constexpr const char* kNames[] = {"critical ", "warning ", "unknown ", "note "};
    text += (text.empty() ? "" : ", ") + std::string(kNames[static_cast<int>(finding.severity)]) + finding.id;
    EXPECT_FALSE(finding.problem.empty() || finding.meaning.empty() || finding.advice.empty()) << finding.id;
  }
  return text;
}

void stop(ClusterReport& cluster, size_t index) {
  MemberReport& member = cluster.members[index];
  for (MemberReport& other : cluster.members)
    if (other.connected) other.connected->erase(member.id());
  member = {
      .member = member.member, .endpoint = member.endpoint, .error = absl::UnavailableError("connection refused")};
}

TEST(Diagnosis, ANameStaysTextInFindingsAndTheirCommands) {
  ClusterReport cluster = healthy();
  cluster.members[2].member.set_name("m3\n$(id)");
  stop(cluster, 2);
  const Finding finding = diagnose(cluster, {}).at(0);
  EXPECT_TRUE(finding.problem.contains(R"(Member m3\x0a\x24(id) )")) << finding.problem;
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[2], {}).contains(R"(member replace 3 'm3\x0a\x24(id)' )"));
}

TEST(Diagnosis, HealthyClusterHasNoFindings) { EXPECT_EQ(summary(healthy()), ""); }

TEST(Diagnosis, MembersThatDoNotRespond) {
  ClusterReport cluster = healthy();
  stop(cluster, 2);
  EXPECT_EQ(summary(cluster), "critical member-down");
  stop(cluster, 1);
  EXPECT_EQ(summary(cluster), "critical member-down, critical member-down") << "it still has a leader";
  cluster.members[0].connected = {MemberId(2), MemberId(3)};
  EXPECT_EQ(summary(cluster), "warning member-unreachable, warning member-unreachable, unknown not-examined");
  cluster.members[0].connected.emplace();
  cluster.members[0].status.set_leader(0);
  EXPECT_EQ(summary(cluster), "critical member-down, critical member-down, critical no-majority");
  cluster.error = absl::UnavailableError("connection refused");
  EXPECT_EQ(summary(cluster), "critical no-answer");
}

TEST(Diagnosis, EtcdsConnectionsProveNothing) {
  ClusterReport cluster = healthy();
  for (MemberReport& member : cluster.members) member.metrics["go_memstats_next_gc_bytes"] = 100;
  EXPECT_EQ(summary(cluster), "unknown not-examined");
  stop(cluster, 2);
  cluster.members[0].connected = cluster.members[1].connected = healthy().members[0].connected;
  EXPECT_EQ(summary(cluster), "critical member-down, unknown not-examined");
  EXPECT_EQ(removal_rejection_reason(cluster, MemberId(3)), "");
  EXPECT_NE(removal_rejection_reason(cluster, MemberId(2)), "");
}

TEST(Diagnosis, AnEtcdRunsIfItsFollowersServe) {
  ClusterReport cluster = healthy();
  for (MemberReport& member : cluster.members) member.metrics["go_memstats_next_gc_bytes"] = 100;
  stop(cluster, 0);
  cluster.members[1].connected = cluster.members[2].connected = healthy().members[0].connected;
  EXPECT_EQ(summary(cluster), "warning member-unreachable, unknown not-examined");
}

TEST(Diagnosis, AStalledMemberDoesNotCountForTheQuorum) {
  ClusterReport cluster = healthy();
  cluster.members[2].stall = "a proposal through it fails";
  EXPECT_EQ(summary(cluster), "critical member-stalled");
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[1], {}).starts_with("Don't stop m2"));
  // With auth, it responds to no request at all.
  cluster = healthy();
  cluster.members[2].error = absl::DeadlineExceededError("");
  cluster.members[2].metrics[id_metric(3)] = 1;
  EXPECT_EQ(summary(cluster), "critical member-unreachable");
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[1], {}).starts_with("Don't stop m2"));
}

TEST(Diagnosis, OneOfFiveMembersMayBeDown) {
  ClusterReport cluster = healthy();
  cluster.members.push_back(cluster.members[1]);
  cluster.members.push_back(cluster.members[1]);
  stop(cluster, 2);
  EXPECT_EQ(summary(cluster), "warning member-down");
}

TEST(Diagnosis, NoLeader) {
  ClusterReport cluster = healthy();
  cluster.members[2].status.set_leader(0);
  EXPECT_EQ(summary(cluster), "critical no-leader");
}

TEST(Diagnosis, AlarmsAndDifferentData) {
  ClusterReport cluster = healthy();
  pb::AlarmResponse listed;
  listed.add_alarms()->set_alarm(pb::NOSPACE);
  listed.add_alarms()->set_alarm(pb::CORRUPT);
  cluster.members[0].alarms = absl::DeadlineExceededError("");
  cluster.members[1].alarms = listed;
  cluster.members[1].hash->set_hash(8);
  EXPECT_EQ(summary(cluster), "critical no-space, critical corrupt, critical different-data");
  cluster = healthy();
  cluster.members[1].hash->set_hash(8);
  cluster.members[1].hash->set_compact_revision(5);  // hashes after different compactions differ
  EXPECT_EQ(summary(cluster), "unknown not-examined");
}

TEST(Diagnosis, NoAdviceGivesUpTheQuorum) {
  ClusterReport cluster = healthy();
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[1], {}).starts_with("Stop m2"));
  cluster.members[2].status.set_leader(0);  // it is cut off
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[1], {}).starts_with("Don't stop m2"));
  stop(cluster, 2);
  EXPECT_TRUE(advice_to_replace(cluster, cluster.members[1], {}).starts_with("Don't stop m2"));
}

TEST(Diagnosis, ASuccessorNeedsAQuorumWithThoseThatRemain) {
  ClusterReport cluster = healthy();
  cluster.members[2].member.set_islearner(true);
  const auto objection = [&] { return removal_rejection_reason(cluster, MemberId(1), MemberId(3)); };
  EXPECT_EQ(objection(), "");
  cluster.members[2].connected = {MemberId(1)};
  EXPECT_EQ(objection(), "m3 and m2 can't reach each other");
  stop(cluster, 1);
  EXPECT_EQ(objection(), "the quorum needs members that are down, stalled or unreachable from this machine: m2");
  cluster.members[2].stall = "it stays at entry 1 of 2";
  EXPECT_EQ(objection(), "m3 hasn't caught up");
  stop(cluster, 2);
  EXPECT_EQ(objection(), "the new member is down or unreachable from this machine");
}

TEST(Diagnosis, AMemberThatTheBackupNeedsIsNotReplaced) {
  ClusterReport cluster = healthy();
  for (MemberReport& each : cluster.members) {
    each.view = cluster::MemberStatus{.id = each.id(), .leader = MemberId(1), .connected = *each.connected};
    each.view->backup = "{}";
    each.view->backup_end = Index(50);
    each.view->backup_from = Index(each.id() == MemberId(2) ? 5 : 100);
  }
  EXPECT_EQ(removal_rejection_reason(cluster, MemberId(3)), "");
  EXPECT_TRUE(removal_rejection_reason(cluster, MemberId(2)).starts_with("m2 is still needed"));
  cluster.members[1].view.reset();
  EXPECT_TRUE(removal_rejection_reason(cluster, MemberId(2)).contains("Start m2, or if its data is lost"));
  cluster.members[0].view->backup_from = Index(50);
  EXPECT_EQ(removal_rejection_reason(cluster, MemberId(2)), "");
}

TEST(Diagnosis, DatabaseSize) {
  ClusterReport cluster = healthy();
  cluster.members[0].status.set_dbsize(85'000'000);
  cluster.members[0].status.set_dbsizeinuse(80'000'000);
  EXPECT_EQ(summary(cluster), "warning nearly-full");
  cluster.members[0].status.set_dbsize(96'000'000);
  EXPECT_EQ(summary(cluster), "critical nearly-full");
  // etcd before 3.6 has the quota only in its metrics.
  cluster.members[0].status.set_dbsizequota(0);
  EXPECT_EQ(summary(cluster), "");
  cluster.members[0].metrics["etcd_server_quota_backend_bytes"] = 100'000'000;
  EXPECT_EQ(summary(cluster), "critical nearly-full");

  cluster = healthy();
  cluster.members[0].status.set_dbsizequota(int64_t{10} << 30);
  cluster.members[0].status.set_dbsize(int64_t{3} << 30);
  EXPECT_EQ(summary(cluster), "note unused-space");
  cluster = healthy();
  cluster.members[0].metrics["etcd_debugging_mvcc_compact_revision"] = 0;
  EXPECT_EQ(summary(cluster), "warning many-revisions");
}

TEST(Diagnosis, SlowMachines) {
  ClusterReport cluster = healthy();
  cluster.members[0].metrics["etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.004\"}"] = 950;
  cluster.members[0].metrics["etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.128\"}"] = 960;
  cluster.members[0].metrics["etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.256\"}"] = 999;
  EXPECT_EQ(summary(cluster), "warning slow-disk");
  cluster.members[0].metrics["etcd_disk_wal_fsync_duration_seconds_count"] = 10;
  EXPECT_EQ(summary(cluster), "") << "too few syncs to judge";
  cluster.members[1].status.set_raftappliedindex(900'000);
  EXPECT_EQ(summary(cluster), "warning member-behind");
}

TEST(Diagnosis, CertificatesClocksAndVersions) {
  ClusterReport cluster = healthy();
  cluster.members[0].certificate_days = 20;
  cluster.members[1].certificate_days = -1;
  cluster.members[1].clock_ahead = 9;
  cluster.members[2].status.set_version("3.6.1");
  EXPECT_EQ(summary(cluster),
            "critical certificate-expires, warning old-etcd, warning clocks-differ, warning certificate-expires, note "
            "mixed-versions");
}

TEST(Diagnosis, MembersWithoutVote) {
  ClusterReport cluster = healthy();
  cluster.members[2].member.set_islearner(true);
  EXPECT_EQ(summary(cluster), "note even-voters, note learner");
}

TEST(Diagnosis, Load) {
  ClusterReport cluster = healthy();
  cluster.members[0].metrics["etcd_debugging_mvcc_pending_events_total"] = 50'000;
  cluster.members[1].metrics["process_open_fds"] = 900;
  EXPECT_EQ(summary(cluster), "warning slow-watchers, warning few-descriptors");
}

TEST(Diagnosis, ClientFloodsOnlyIfItIsFastAndAheadOfAllOthers) {
  const auto with_requests = [](std::initializer_list<uint64_t> counts) {
    ClusterReport cluster = healthy();
    cluster.members[0].top.set_window_ms(10'000);
    for (const uint64_t count : counts) cluster.members[0].top.add_clients()->set_requests(count);
    return summary(cluster);
  };
  EXPECT_EQ(with_requests({30'000, 100}), "note client-floods");
  EXPECT_EQ(with_requests({19'000, 100}), "");
  EXPECT_EQ(with_requests({30'000, 29'000, 28'000}), "");
}

TEST(Diagnosis, OneSlowSyncIsNoSlowDisk) {
  ClusterReport cluster = healthy();
  for (const uint64_t microseconds : {900, 600'000}) cluster.members[0].inspection.add_sync_us(microseconds);
  EXPECT_EQ(summary(cluster), "");
  cluster.members[0].inspection.add_sync_us(80'000);
  EXPECT_EQ(summary(cluster), "warning slow-disk");
}

TEST(Diagnosis, ReleasesOfHoldfastDiffer) {
  ClusterReport cluster = healthy();
  cluster.members[0].inspection.set_version("0.1.0");
  cluster.members[1].inspection.set_version("0.2.0");
  EXPECT_EQ(summary(cluster), "note mixed-versions");
}

}  // namespace
}  // namespace holdfast::doctor
