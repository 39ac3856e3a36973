// AutoFinder decides which cluster to bootstrap or join, for a member with --initial-cluster-state=auto whose data
// directory is empty or unusable (docs/decisions/0100).
//
// The member chooses a random ID, stores it, and reports it in its status. Then it polls the status of the desired
// members until one of two things happens:
//  - All are empty, in two consecutive rounds and with the same IDs. It bootstraps the cluster that has these IDs. With
//    --restore-from-backup, the first member by name bootstraps it alone, and adds the others later.
//  - A cluster lists its ID, because it is an initial member or the leader has added it (jobs::AutoMembership). It
//    joins.
// An ID is used only once, so a member that has lost its data never votes under its former one.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "cluster/desired_members.h"
#include "cluster/member_status.h"
#include "datadir/cluster_identity.h"
#include "startup/cluster_finder.h"

namespace holdfast::startup {

// The statuses that the other machines reported in one round, by name.
using NamedStatuses = std::map<std::string, absl::StatusOr<cluster::MemberStatus>>;
// Requests the status of each of `machines` at its peer URLs, and passes the responses to `done`.
void query_by_name(const cluster::StatusSurvey& survey, membership::InitialCluster machines,
                   UniqueFunction<void(NamedStatuses)> done);

// What a waiting member concludes from one round.
struct BootstrapDecision {
  std::optional<cluster::ClusterOrigin> origin = {};  // the cluster to bootstrap or join; unset: keep waiting
  bool is_first = false;                              // nobody has bootstrapped `origin` yet
  bool needs_new_id = false;                          // a cluster has removed the member's ID, or has seen it run
  bool is_own_cluster = false;  // the cluster that responds is that of the member's data, if it has any
  std::string waits_for = {};   // the reason for waiting, for the operator
};
// Decides whether to bootstrap, join or wait. `self` is this member's status. If it has unusable data, `owner`
// identifies the cluster that the data came from. No I/O.
BootstrapDecision decide_bootstrap(const cluster::MemberStatus& self, const datadir::ClusterIdentity& owner,
                                   const NamedStatuses& others);

class AutoFinder {
 public:
  struct Parts {
    env::Executor& executor;  // may block on the disk and on DNS
    cluster::RemoteCluster& remote;
    env::NameResolver& names;
    env::FileSystem& files;
    env::RandomSource& random;
    // Restarted if the data is unusable and no peer has reported a leader for 30 s, in case the disk has recovered.
    env::Process& process;
    Logger& log;
    std::function<void(const std::string&)> on_wait = {};  // gets each new reason for waiting, on the executor
    // Returns why this member must not bootstrap the cluster.
    std::function<absl::Status()> check_may_bootstrap = absl::OkStatus;
  };
  // `unusable` says why the existing data can't be used: an error for which datadir::needs_new_id() is true, or OK for
  // an empty directory. `owner` identifies the cluster that the data came from. The data is quarantined (moved to
  // another directory) only when the member joins a cluster that matches `owner`.
  AutoFinder(Parts parts, const cluster::MemberConfig& config, absl::Status unusable, datadir::ClusterIdentity owner);

  // Must be called once, on the executor. Returns after unusable data has been quarantined. Fails if the disk does, or
  // if there is no other member that could ever help.
  env::Async<ClusterFinder::Result> find();
  // After find(). Fails unless all other members are still empty, which the bootstrapping member must confirm after a
  // long restore.
  env::Async<absl::Status> confirm_empty();

  // Returns the status that this member reports to its peers while it waits. Any thread.
  cluster::MemberStatus status() const;
  // Reports that a running member with these peer URLs has sent a request, which shows that a cluster exists. Any
  // thread.
  void on_call_from(const std::vector<std::string>& urls);

 private:
  absl::Status prepare(MemberId refused);
  absl::Status check_own_entry(const membership::InitialCluster& list);
  absl::StatusOr<membership::InitialCluster> begin_round();
  env::Pending<NamedStatuses> query(membership::InitialCluster machines, env::Duration timeout);
  BootstrapDecision conclude(const NamedStatuses& others);
  bool may_bootstrap(const cluster::ClusterOrigin& origin, const std::optional<cluster::ClusterOrigin>& before) const;
  void report_wait(std::string reason);
  ClusterFinder::Result finish(cluster::ClusterOrigin origin);

  const Parts parts_;
  const cluster::MemberConfig& config_;
  const absl::Status unusable_;
  const datadir::ClusterIdentity owner_;
  const bool had_wal_;
  bool may_be_foreign_;  // it has data, and the last round hasn't shown which cluster it belongs to
  cluster::DesiredMembers wanted_;
  std::string lost_data_;  // why the member isn't empty
  membership::InitialCluster checked_;
  std::optional<cluster::ClusterOrigin> candidate_;  // of the last round
  env::Instant began_, leader_seen_, next_warning_;

  mutable Mutex mutex_;
  cluster::MemberStatus status_ ABSL_GUARDED_BY(mutex_);
  std::map<std::string, env::Instant> callers_ ABSL_GUARDED_BY(mutex_);  // the last call from each URL
};

}  // namespace holdfast::startup
