// VersionMonitor keeps the cluster version up to date: the lowest "major.minor" that all members run, or the target of
// an enabled downgrade (etcd es/version/monitor.go; VER-01, VER-08, TRP-51). Only the leader does this, every four
// seconds and when it has applied the first entry of its term. If a member doesn't respond, the version stays as it is.
// A cluster that has no version yet then gets 3.0.0.
//
// Free functions query the members' versions, and compute the next cluster version.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "apply/peer_releases.h"
#include "base/log.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "jobs/periodic_job.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

// Returns the versions of all members, including this one. The callback runs on the executor of the `survey`. A member
// with --max-cluster-version counts as one that runs that version, or the cluster's if that is higher.
using QueryMemberVersions = std::function<void(UniqueFunction<void(cluster::MemberVersions)>)>;
QueryMemberVersions query_member_versions(const consensus::MemberInfo& member, cluster::VersionSurvey survey,
                                          std::string max_cluster_version = {});

class VersionMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    QueryMemberVersions query;
    Logger& log;
  };
  VersionMonitor(Parts parts, env::Duration request_timeout);

  // Any thread. Checks the version now, without waiting for the next interval.
  void check_soon();

 private:
  void run() override;
  env::Async<> update();

  Parts parts_;
  const env::Duration request_timeout_;
};

// Returns the lowest server version; nullopt if one is missing or malformed.
std::optional<membership::Version> lowest_version(const cluster::MemberVersions& versions);
// Returns the version that the cluster must change to, given the result of lowest_version(); nullopt if it stays.
// FailedPrecondition if a downgrade's target is invalid.
absl::StatusOr<std::optional<membership::Version>> next_cluster_version(
    const membership::RaftCluster& cluster, const std::optional<membership::Version>& lowest);

// etcd releases apply some entries differently, so Holdfast matches the oldest release in the cluster
// (apply::PeerReleases). ReleaseMonitor switches to a newer release's behaviour once the oldest member has been
// upgraded or removed.
class ReleaseMonitor final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    apply::PeerReleases& releases;
    Logger& log;
  };
  explicit ReleaseMonitor(Parts parts)
      : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start), parts_(parts) {}

 private:
  void run() override;
  env::Async<> raise_to(api::Release present);

  const Parts parts_;
  api::Release logged_ = api::kOwnRelease;
};

// Ends a downgrade once all members run the target version. Checks this every `interval` while this member is the
// leader.
class DowngradeMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    QueryMemberVersions query;
    Logger& log;
  };
  // `interval`: --downgrade-check-time; 0: off.
  DowngradeMonitor(Parts parts, env::Duration interval, env::Duration request_timeout);

 private:
  void run() override;
  env::Async<> end_if_all_run(membership::Version target);

  const Parts parts_;
  const env::Duration request_timeout_;
};

// Returns whether every member runs `target`. Ignores patch versions.
bool all_run(const cluster::MemberVersions& versions, const membership::Version& target);

}  // namespace holdfast::jobs
