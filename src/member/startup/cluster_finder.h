// Finds the cluster that a member with an empty data directory bootstraps or joins (etcd bootstrap.go
// bootstrapNewClusterNoWAL and bootstrapExistingClusterNoWAL, cluster_util.go, config.go VerifyBootstrap and
// VerifyJoinExisting; MEM-01..03, MEM-11, MEM-12, OPS-06, VER-09). Runs before Member::open(), because it may send
// requests to other members. A member that has a WAL doesn't need it (MEM-13).
//
// Discovery is the interface of the discovery service. Free functions check whether the flags allow bootstrapping a
// cluster, and whether this server's version may join one.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "cluster/cluster_origin.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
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
  };
  ClusterFinder(Parts parts, const cluster::MemberConfig& config);

  // Must be called once, on any thread. `done` runs on the executor; the finder must live until then.
  // FailedPrecondition, with etcd's text, if this member can't bootstrap or join the cluster.
  using Done = UniqueFunction<void(absl::StatusOr<cluster::ClusterOrigin>)>;
  void find(Done done);

 private:
  using Members = std::vector<membership::MemberRecord>;
  using Next = UniqueFunction<void(absl::Status)>;
  void bootstrap();
  void query_bootstrapped();
  void discover();
  void join();
  void query_membership();
  void match(size_t existing, std::vector<size_t> free);
  void on_mismatch(std::string_view reason);
  void on_match();
  void check_compatible();
  void query_downgrading(size_t next);
  void check_versions(bool downgrading);

  // Requests the member list from `unasked_urls_`, one after the other, until one responds.
  void query_members(env::Duration timeout,
                     UniqueFunction<void(absl::StatusOr<cluster::RemoteCluster::Membership>)> done);
  // Compares two URL lists as etcd does: if the texts differ, by their resolved addresses. Retries until `deadline`
  // while a name can't be resolved.
  void compare_urls(std::vector<std::string> a, std::vector<std::string> b, env::Instant deadline, Next next);
  Members others() const;
  std::vector<std::string> urls_of_others() const;
  const membership::MemberRecord& self() const;
  void finish(absl::StatusOr<cluster::ClusterOrigin> origin);

  const Parts parts_;
  const cluster::MemberConfig& config_;
  Done done_;
  Members members_;  // from the flags
  std::vector<std::string> unasked_urls_;
  absl::Status mismatch_;       // of the first member list that differs from the flags
  std::set<MemberId> started_;  // members that have published client URLs, according to any peer
  cluster::RemoteCluster::Membership existing_;
  cluster::MemberVersions versions_;
};

// Checks whether the flags allow this member to bootstrap a cluster. Resolves names without retries (etcd config.go
// VerifyBootstrap).
absl::Status verify_bootstrap(env::NameResolver& names, const cluster::MemberConfig& config);

// Returns whether this server may join members with these cluster versions; false if no version is known (VER-09; etcd
// isCompatibleWithVers).
bool is_compatible(const cluster::MemberVersions& versions, bool downgrading, Logger& log);

}  // namespace holdfast::startup
