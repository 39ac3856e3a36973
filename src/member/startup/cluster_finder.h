// Finds the cluster that a member with an empty data directory bootstraps or joins (etcd bootstrap.go
// bootstrapNewClusterNoWAL and bootstrapExistingClusterNoWAL, cluster_util.go, config.go VerifyBootstrap and
// VerifyJoinExisting; MEM-01..03, MEM-11, MEM-12, OPS-06, VER-09). Runs before Member::open(), because it may send
// requests to other members. A member that has a WAL doesn't need it (MEM-13).
//
// Discovery is the interface of the discovery service. Free functions check whether the flags allow bootstrapping a
// cluster, and whether this server's version may join one.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "cluster/cluster_origin.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "env/async.h"
#include "env/executor.h"
#include "env/process.h"
#include "membership/cluster.h"

namespace holdfast::startup {

// Interface of the discovery service, through which members that only share a token form a cluster (etcd
// v3discovery.JoinCluster).
class Discovery {
 public:
  virtual ~Discovery() = default;
  // Registers this member's "name=url" pairs and waits until all members are registered. Calls `done` on `executor`,
  // never inside the call, with the --initial-cluster value of the whole cluster or with etcd's error.
  virtual void join(MemberId self, const std::string& own_urls, env::Executor& executor,
                    UniqueFunction<void(absl::StatusOr<std::string>)> done) = 0;
};

class ClusterFinder {
 public:
  struct Parts {
    env::Executor& executor;         // also resolves names, which may block it for seconds
    cluster::RemoteCluster* remote;  // null: other members can't be contacted
    env::NameResolver& names;
    Discovery* discovery;  // null: the members come from --initial-cluster
    Logger& log;
    // Returns why this member must not bootstrap the cluster. It then waits, and calls `on_wait`.
    std::function<absl::Status()> check_may_bootstrap = absl::OkStatus;
    std::function<void(const std::string&)> on_wait = {};
  };
  ClusterFinder(Parts parts, const cluster::MemberConfig& config);

  // Must be called once, on the executor. FailedPrecondition, with etcd's text, if this member can't bootstrap or join
  // the cluster.
  using Result = absl::StatusOr<cluster::ClusterOrigin>;
  env::Async<Result> find();

 private:
  using Members = std::vector<membership::MemberRecord>;
  using Membership = cluster::RemoteCluster::Membership;
  env::Async<Result> bootstrap();
  env::Async<bool> does_another_start_over();
  env::Async<absl::Status> discover();
  env::Async<Result> join();
  env::Async<absl::StatusOr<Membership>> find_matching_membership();
  env::Async<std::string> match(Members existing);
  env::Async<bool> is_downgrading();

  // Requests the member list from `unasked_urls_`, one after the other, until one responds.
  env::Async<absl::StatusOr<Membership>> query_members(env::Duration timeout);
  env::Pending<cluster::MemberVersions> query_versions(env::Duration timeout, LogLevel failures);
  // Compares two URL lists as etcd does: if the texts differ, by their resolved addresses. Retries for a while if a
  // name can't be resolved.
  env::Async<absl::Status> compare_urls(std::vector<std::string> a, std::vector<std::string> b);
  Members others() const;
  std::vector<std::string> urls_of_others() const;
  const membership::MemberRecord& self() const;

  const Parts parts_;
  const cluster::MemberConfig& config_;
  Members members_;  // from the flags
  std::vector<std::string> unasked_urls_;
};

// Checks whether the flags allow this member to bootstrap a cluster. Resolves names without retries (etcd config.go
// VerifyBootstrap).
absl::Status verify_bootstrap(env::NameResolver& names, const cluster::MemberConfig& config);

// Returns whether this server may join members with these cluster versions; false if no version is known (VER-09; etcd
// isCompatibleWithVers).
bool is_compatible(const cluster::MemberVersions& versions, bool downgrading, Logger& log);

}  // namespace holdfast::startup
