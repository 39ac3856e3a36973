// LeaseExpirer revokes expired leases, and LeaseCheckpointer records the remaining time of long ones. Both are
// background jobs of the leader.
#pragma once

#include <deque>

#include "apply/guarded_lessor.h"
#include "auth/auth_store.h"
#include "base/log.h"
#include "base/thresholds.h"
#include "consensus/leadership.h"
#include "consensus/listeners.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

// Writes the remaining TTL of long leases to the Raft log periodically, so that a new leader doesn't restart them with
// their full TTL (etcd checkpointScheduledLeases; LEA-15). Only the leader does this, and only with the LeaseCheckpoint
// feature gate; otherwise the lessor returns no checkpoints. Runs on the executor that applies committed entries.
class LeaseCheckpointer : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    apply::GuardedLessor& leases;
    const consensus::Leadership& leadership;
    consensus::Proposer& proposer;
    Logger& log;
  };
  explicit LeaseCheckpointer(Parts parts);

 private:
  void run() override;
  env::Async<> save(std::vector<lease::Checkpoint> checkpoints);

  const Parts parts_;
};

// Revokes expired leases while this member is the leader (etcd revokeExpiredLeases; LEA-13, LEA-14, TRP-25). It
// proposes a LeaseRevoke through the Raft log, so that all members delete the lease and its keys at the same revision.
// It also promotes the lessor when this member becomes leader, and demotes it when it loses leadership. Runs on the
// executor that applies committed entries.
class LeaseExpirer : public PeriodicJob, public consensus::ApplyListener, public consensus::LeadershipListener {
 public:
  LeaseExpirer(env::Executor& executor, apply::GuardedLessor& leases, const auth::AuthStore& auth,
               const consensus::Leadership& leadership, consensus::Proposer& proposer, Logger& log,
               env::Metrics& metrics, env::Duration election_timeout, const Thresholds& thresholds = {});

  // Between these two calls the lessor isn't promoted, so lease TTLs don't count down. Call suspend() before the
  // consensus starts, and resume() on any thread.
  void suspend() { is_suspended_ = true; }
  void resume();

  void on_first_commit_in_term(bool leading) override;
  void on_leadership(MemberId lead, raft::StateType state) override;

 private:
  void run() override;
  void on_stop() override { demote(); }
  void demote();
  void revoke_next();
  void revoke(LeaseId id);

  env::Executor& executor_;
  apply::GuardedLessor& leases_;
  const auth::AuthStore& auth_;
  const consensus::Leadership& leadership_;
  consensus::Proposer& proposer_;
  Logger& log_;
  env::Counter& expired_;
  const env::Duration election_timeout_;
  const size_t due_max_, under_way_max_;
  std::deque<LeaseId> due_;
  size_t under_way_ = 0;
  bool is_suspended_ = false;
  bool is_leading_ = false;  // and an entry of its term is applied
};

}  // namespace holdfast::jobs
