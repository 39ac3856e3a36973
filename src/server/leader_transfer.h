// Transfers leadership to another member, on request or when this member stops (etcd server.go MoveLeader,
// TryTransferLeadershipOnShutdown; MNT-09, OPS-11). Raft doesn't report the end of a transfer, so the current leader is
// checked once per heartbeat interval. Has no state, so several threads may call at once.
#pragma once

#include "api/auditor.h"
#include "auth/permissions.h"
#include "base/log.h"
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
    Logger& log;
    api::Auditor* auditor = nullptr;  // null: none
  };
  struct Options {
    env::Duration heartbeat_interval;
    env::Duration request_timeout;
  };
  LeaderTransfer(Parts parts, Options options) : parts_(parts), options_(options) {}

  // Runs exactly once on the caller's executor, possibly inside the call.
  using Done = UniqueFunction<void(absl::Status)>;
  // Transfers leadership to `to`. Errors: not_leader, bad_leader_transferee, those of auth::Permissions, and
  // leader_transfer_timeout at the caller's deadline or after ReqTimeout, whichever is earlier.
  void move(const consensus::CallContext& context, MemberId to, Done done);
  // Transfers leadership to the voter that has been connected for longest. Returns OK if no transfer is needed, because
  // this member isn't the leader, was removed from the cluster or is the only voter. Errors: `unhealthy` if no voter is
  // connected or the chosen one disconnects, leader_transfer_timeout after ReqTimeout. etcd always waits for
  // ReqTimeout, 7 s, for example when a whole cluster is stopped.
  void hand_over(env::Executor& executor, Done done);
  // The same for a voter that the caller has chosen. This member must lead.
  void hand_over_to(env::Executor& executor, MemberId to, Done done);

 private:
  struct Transfer;
  enum class Patience : uint8_t { till_deadline, while_connected };
  void begin(env::Executor& executor, env::Instant deadline, MemberId to, Patience patience, Done done);
  void look(Transfer transfer);

  const Parts parts_;
  const Options options_;
};

}  // namespace holdfast::server
