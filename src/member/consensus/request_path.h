// The interfaces in this file let the request path use consensus without knowing its threads. Proposers propose a write
// and return its result once this member has applied it. LinearizableReader waits until this member may serve a
// linearizable read. All are thread-safe. Each callback runs exactly once, on the caller's executor, never inside the
// call.
//
// RaftControl transfers leadership and reports a member's replication progress. The proposers are Proposer for
// commands and ConfChangeProposer for membership changes.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/call.h"
#include "api/command.h"
#include "api/request_views.h"
#include "apply/result.h"
#include "auth/permissions.h"
#include "base/task.h"
#include "base/types.h"
#include "env/executor.h"
#include "raft/raftpb.h"

namespace holdfast::consensus {

using api::CallContext;
using api::kNoDeadline;

using ProposalDone = UniqueFunction<void(std::unique_ptr<apply::Result>)>;  // never null
using ReadDone = UniqueFunction<void(absl::Status)>;

class Proposer {
 public:
  virtual ~Proposer() = default;
  // Proposes a write and returns its result. The steps are those of etcd's
  // processInternalRaftRequestOnce: back-pressure, request id, size limit, wait table, proposal, apply. `request` is
  // the serialized request message; its bytes are copied into the raft entry. Fields that older members can't read are
  // removed first. The result's status is etcd's:
  // too_many_requests, request_too_large, timeout*, canceled, stopped, or what apply returned. A member that is cut off
  // responds with api::try_elsewhere().
  virtual void propose(const CallContext& context, api::Command command, std::string_view request,
                       ProposalDone done) = 0;
  // Like propose(), for a Put that is already parsed. The PutView usually shows that no field needs to be removed,
  // which saves a pass over the bytes.
  virtual void propose_put(const CallContext& context, const api::PutView& request, ProposalDone done) {
    propose(context, api::Command::put, request.bytes, std::move(done));
  }
};

class ConfChangeProposer {
 public:
  virtual ~ConfChangeProposer() = default;
  // Proposes a membership change. `done` runs when the change is applied and raft accepts the next one (CLU-11). Sets
  // `change.id`.
  virtual void propose_conf_change(const CallContext& context, raft::ConfChange change, ProposalDone done) = 0;
};

class LinearizableReader {
 public:
  virtual ~LinearizableReader() = default;
  // Returns OK when this member has applied everything that was committed before the call (RD-01..06); otherwise
  // timeout*, leader_changed or stopped. A read whose deadline has passed or whose client has gone fails with timeout
  // or canceled at the next periodic check. A member that is cut off responds with api::try_elsewhere().
  virtual void wait_read(const CallContext& context, ReadDone done) = 0;
  // Like wait_read(), for a request that may write afterwards. Clients don't repeat a write after wait_read()'s errors.
  // So this waits through a change of leader, and otherwise fails with api::try_elsewhere() or canceled.
  void wait_before_write(const CallContext& context, ReadDone done);
  // Like wait_read(), but needn't wait for apply once a quorum has confirmed the leader.
  virtual void wait_for_quorum(const CallContext& context, ReadDone done) { wait_read(context, std::move(done)); }
  // Returns true if a linearizable read may begin now, without wait_read(). That is so in a cluster of one member.
  virtual bool can_read_now() const { return false; }
};

// RaftControl lets request handlers transfer leadership and read a member's replication progress. RaftOwner implements
// it. Thread-safe. Each callback runs exactly once, on `reply_on`, never inside the call.
class RaftControl {
 public:
  virtual ~RaftControl() = default;

  // Starts to transfer leadership from this member to `to`. Does nothing if this member isn't the leader (RAL-10).
  virtual void begin_transfer(MemberId to) = 0;

  // The last log index up to which a member is known to match the leader, and the leader's own last index.
  struct Match {
    Index member;
    Index leader;
  };
  // Errors: not_leader if this member isn't the leader, member_not_found if raft doesn't know `id`.
  virtual void query_match_index(MemberId id, env::Executor& reply_on,
                                 UniqueFunction<void(absl::StatusOr<Match>)> done) = 0;
};

}  // namespace holdfast::consensus
