// LeaderTransfer moves leadership to another member, for MoveLeader or because this member wants to step down (MNT-09,
// OPS-11). Raft doesn't report the end of a transfer, so this class checks who is the leader once per heartbeat
// interval. Thread-safe.
#pragma once

#include <functional>

#include "api/auditor.h"
#include "auth/permissions.h"
#include "base/log.h"
#include "base/mutex.h"
#include "cluster/remote_cluster.h"
#include "cluster/successor.h"
#include "consensus/member_info.h"
#include "consensus/peers.h"
#include "consensus/request_path.h"
#include "env/executor.h"

namespace holdfast::server {

class LeaderTransfer {
 public:
  struct Parts {
    consensus::RaftControl& raft;
    const consensus::MemberInfo& member;
    const auth::Permissions& permissions;
    const consensus::Peers& peers;
    // step_down() uses it to ask the other voters for their status. If null, it chooses without their statuses.
    cluster::RemoteCluster* remote;
    Logger& log;
    // Records MoveLeader requests in the audit log. May be null.
    api::Auditor* auditor = nullptr;
  };
  struct Options {
    env::Duration heartbeat_interval;
    env::Duration election_timeout;
    env::Duration request_timeout;
  };
  LeaderTransfer(Parts parts, Options options) : parts_(parts), options_(options) {}

  // Runs exactly once on the caller's executor, possibly inside the call.
  using Done = UniqueFunction<void(absl::Status)>;
  // Serves MoveLeader: transfers leadership to the voter `to`. The caller needs the root role. Errors: not_leader,
  // bad_leader_transferee, those of auth::Permissions, and leader_transfer_timeout at the caller's deadline or after
  // Options::request_timeout, whichever is earlier.
  void move(const consensus::CallContext& context, MemberId to, Done done);
  // Gives up leadership: asks the connected voters for their status, lets cluster::choose_successor() pick the next
  // leader (the successor), and calls transfer_to(). Succeeds without a transfer if this member isn't the leader, was
  // removed, or is the only voter. Errors: `unhealthy` if no voter is suitable, and those of transfer_to().
  void step_down(env::Executor& executor, cluster::StepDownReason reason, Done done);
  // Gives up leadership in favour of `to`, another member that the caller has already chosen. Succeeds as soon as any
  // other member is the leader. Errors: bad_leader_transferee if `to` isn't a voter, `unhealthy` if it is disconnected
  // for 500 ms, and leader_transfer_timeout after Options::request_timeout.
  void transfer_to(env::Executor& executor, MemberId to, Done done);
  // Returns the members to which step_down() or transfer_to() has failed in this Raft term, so that the next attempt
  // can prefer others. When a member fails a second time, the set is reset to only that member.
  std::set<MemberId> failed_successors() const;

 private:
  struct Selection;
  struct Transfer;
  enum class Wait : uint8_t { until_deadline, while_connected };
  bool leads() const { return parts_.member.leader() == parts_.member.member_id(); }
  std::vector<membership::MemberRecord> connected_voters() const;
  void begin(env::Executor& executor, env::Instant deadline, MemberId to, Wait wait, Done done);
  void select(Selection selection);
  void try_candidate(MemberId to, Selection selection);
  void poll(Transfer transfer);

  const Parts parts_;
  const Options options_;
  mutable Mutex mutex_;
  Term failures_term_ ABSL_GUARDED_BY(mutex_);
  std::set<MemberId> failures_ ABSL_GUARDED_BY(mutex_);
};

// LeaderTransfer::step_down(), bound to the executor of the job that calls it.
using StepDown = std::function<void(cluster::StepDownReason, LeaderTransfer::Done)>;

}  // namespace holdfast::server
