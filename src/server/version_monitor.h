// VersionMonitor keeps the cluster version up to date: the lowest "major.minor" that all members run, or the target of
// an enabled downgrade (etcd es/version/monitor.go; VER-01, VER-08, TRP-51). Only the leader does this, every four
// seconds and when it has applied the first entry of its term. If a member doesn't answer, the version stays as it is.
// A cluster that has no version yet then gets 3.0.0.
//
// Free functions ask the members for their versions, and compute the next cluster version.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "membership/cluster.h"
#include "server/periodic_job.h"

namespace holdfast::server {

// Returns the versions of all members, including this one. The callback runs on the executor of the `survey`. A member
// with --max-cluster-version counts as one that runs that version, or the cluster's if that is higher.
using AskMemberVersions = std::function<void(UniqueFunction<void(cluster::MemberVersions)>)>;
AskMemberVersions ask_member_versions(const consensus::MemberInfo& member, cluster::VersionSurvey survey,
                                      std::string max_cluster_version = {});

class VersionMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    AskMemberVersions ask;
    Logger& log;
  };
  VersionMonitor(Parts parts, env::Duration request_timeout);

  // Any thread. Checks the version now, without waiting for the next interval.
  void check_soon();

 private:
  void run() override;
  void decide(const cluster::MemberVersions& versions);
  void propose(const membership::Version& version);

  Parts parts_;
  const env::Duration request_timeout_;
  bool busy_ = false;
};

// Returns the lowest server version; nullopt if one is missing or malformed.
std::optional<membership::Version> lowest_version(const cluster::MemberVersions& versions);
// Returns the version that the cluster must change to; nullopt if it stays. FailedPrecondition if a downgrade's target
// is invalid.
absl::StatusOr<std::optional<membership::Version>> next_cluster_version(
    const membership::RaftCluster& cluster, const std::optional<membership::Version>& lowest);

}  // namespace holdfast::server
