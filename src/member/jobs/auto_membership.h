// AutoMembership reconciles the cluster's membership with the list of desired members (--initial-cluster-state=auto;
// docs/decisions/0100).
//
// While the cluster differs from the list, or a member isn't connected, it queries the status of all members. As the
// leader, it then proposes the change that plan_next_step() chooses. As a follower, it requests leadership if the
// leader doesn't reconcile the membership. When it learns that the cluster has removed this member, it restarts the
// process, which then waits for a new ID.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "base/mutex.h"
#include "cluster/desired_members.h"
#include "cluster/member_config.h"
#include "cluster/membership_plan.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "jobs/peer_cache.h"
#include "jobs/periodic_job.h"
#include "server/leader_transfer.h"

namespace holdfast::jobs {

class AutoMembership final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& bulk;  // reads and writes files
    const cluster::MemberConfig& config;
    const cluster::Environment& environment;
    const consensus::MemberInfo& member;
    std::function<cluster::MemberStatus()> own_status;
    cluster::RemoteCluster& remote;
    const PeerCache& peers;
    consensus::ConfChangeProposer& proposer;
    consensus::LinearizableReader& reader;
    consensus::RaftControl& raft;
    server::LeaderTransfer& transfer;
    std::function<void()> request_leadership;
    std::function<void(consensus::Fence)> impose_fence;
  };
  explicit AutoMembership(Parts parts);

  // Fills in the fields of this member's `status` that belong to auto mode: the desired members, the digest of the
  // cluster token, and why the membership still differs from the list. Sets the leader priority to 0 if --members-file
  // doesn't list this member. Any thread.
  void describe(cluster::MemberStatus& status) const;
  // Call this when a peer says that this member was removed. Restarts the process to get a new ID, unless a
  // linearizable read shows that this member still belongs to a quorum (the peer may have used --force-new-cluster).
  // Any thread.
  void on_removed_by_peers();

 private:
  struct Learner {
    Index goal;  // the leader's commit index at `since`
    env::Instant since, heard;
  };
  struct Probe {
    Index entry;
    env::Instant expires;
    std::set<MemberId> acknowledged = {};
  };
  void run() override;
  env::Async<> reload();
  bool is_as_wanted(const cluster::MemberStatus& self) const;
  void follow_probe(const cluster::MemberStatus& self);
  env::Async<> reconcile(cluster::MemberStatus self);
  env::Async<cluster::PlanInput> query();
  cluster::MembershipStep conclude(cluster::PlanInput input, bool is_current_leader);
  std::string find_removal(const cluster::PlanInput& input) const;
  bool is_forgotten(const cluster::PlanInput& input);
  void measure_learners(cluster::PlanInput& input);
  void find_gone_members(cluster::PlanInput& input);
  void take_over_if_needed(cluster::PlanInput input);
  env::Async<> take(cluster::MembershipStep step);
  void publish(std::string reason);
  void retire_unless_needed(const std::string& evidence);
  void set_wrongly_removed(bool value);
  void on_disputed_removal();
  void retire(const std::string& evidence);

  const Parts parts_;
  cluster::DesiredMembers wanted_;
  env::Instant in_contact_;  // when it last had a leader, or a peer to query
  bool is_wrongly_removed_;  // mirrors the marker file
  env::Workflow reloading_;
  bool is_retiring_ = false;
  std::map<MemberId, Learner> learners_;
  std::map<MemberId, env::Instant> down_since_;  // as far as this leader has seen
  std::optional<Probe> probe_;
  env::Instant next_takeover_, next_warning_;
  uint64_t doubts_ = 0;  // counts the reads that have tested a removal
  bool is_in_doubt_ = false;
  std::string rival_;  // a member for which has_superseded() was true in the last round
  bool has_fenced_ = false;

  mutable Mutex mutex_;
  std::string waits_for_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::jobs
