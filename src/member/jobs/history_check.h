// HistoryCheck prevents a split brain after a member's disk is rolled back to when it was the cluster's only voter
// (docs/decisions/0117). It needs automatic membership. It queries the listed members before the first election, and
// while the member has no other voter. If their leader has a later history, the member rejoins under a new ID.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "consensus/raft_owner.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

// Runs on the raft executor. Must be created before the raft owner starts.
class HistoryCheck final : public PeriodicJob {
 public:
  struct Parts {
    consensus::RaftOwner& raft;
    env::Executor& bulk;  // writes the marker
    const cluster::MemberConfig& config;
    const cluster::Environment& environment;
    std::function<cluster::MemberStatus()> own_status;
    cluster::RemoteCluster& remote;
  };
  explicit HistoryCheck(Parts parts);

 private:
  using State = consensus::GuardedNode::SoleVoterCheck;
  void run() override;
  env::Async<> compare_with(std::vector<std::vector<std::string>> others);
  bool is_overdue() const;
  void allow_leading();
  void fence(const cluster::MemberStatus& self, const cluster::MemberStatus& other, const std::string& evidence);

  const Parts parts_;
  const env::Instant began_;
  State state_ = State::unchecked;
  env::Instant next_message_;
};

}  // namespace holdfast::jobs
