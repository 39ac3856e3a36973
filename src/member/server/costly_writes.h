// CostlyWrites is admission control for writes that are expensive or unsafe to apply: it checks, throttles and then
// proposes them. Expensive writes are puts with ignore_value, which copy a stored value, and nested transactions that
// read keys or values hundreds of times. etcd limits neither, and one such request can stall all its members for
// minutes or exhaust their memory. Unsafe writes are those that may read a corrupt value, and all puts during the
// NOSPACE alarm.
//
// A write passes three steps before it is proposed:
//  1. Alarm and permissions. Rejecting a put only at apply time would use up the WAL's reserved space during the
//     NOSPACE alarm, and would let unauthorized clients consume the shared capacity of steps 2 and 3.
//  2. Cost and corruption. If the write could cost more than a non-nested transaction, it is measured against the store
//     on a reader thread. It is also refused if it needs a corrupt value, because applying it would stop this member.
//     That search has a budget, so it may miss corruption in a large range.
//  3. Throttling. The write waits while too many value copies are in flight. The NOSPACE alarm stops only later
//     requests, so without a limit, those that are proposed already could fill the disks.
//
// Thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "api/request_views.h"
#include "auth/permissions.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "limits/in_flight_limit.h"
#include "limits/limit_table.h"
#include "server/long_reads.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace holdfast::server {

class CostlyWrites {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const auth::Permissions& permissions;
    LongReads& readers;
  };
  CostlyWrites(Parts parts, const limits::Limits& limits, int max_txn_ops);

  // Returns true if the txn needs the three steps above, and so must go through propose_txn() instead of directly to
  // the proposer. The txn must have passed api::check_txn_request().
  bool is_costly(const etcdserverpb::TxnRequest& txn) const;

  // Both run the three steps and then propose the write. `bytes` is `txn` in serialized form. `done` runs on
  // context.reply_on, perhaps inside the call. Errors: those of the proposal and of the permissions, too_many_ops from
  // step 2, and timeout or too_many_requests from step 3.
  void propose_put(const api::CallContext& context, const api::PutView& put, consensus::ProposalDone done);
  void propose_txn(const api::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> txn,
                   std::string_view bytes, const limits::Requester& client, consensus::ProposalDone done);

 private:
  struct Write;
  using WritePtr = std::shared_ptr<Write>;  // shared by the tasks of its steps

  limits::Limit copied_bytes() const { return copied_bytes_.at_most(parts_.member.peer_limits().txn_copied_bytes); }
  bool is_refused_by_alarm(const etcdserverpb::TxnRequest& txn) const;
  absl::Status read_needed_values(const etcdserverpb::TxnRequest& txn, limits::StopToken& stop) const;
  bool has_valid_values_in_memory(const etcdserverpb::TxnRequest& txn) const;
  void check_caller(const WritePtr& write);
  absl::Status check_alarm_and_permission(const Write& write) const;
  void check_cost(const WritePtr& write);
  uint64_t weigh_values(const Write& write, mvcc::Store& store) const;
  absl::Status measure(const Write& write) const;
  void wait_for_turn(const WritePtr& write);
  void propose(Write& write);

  const Parts parts_;
  const limits::Limit copied_bytes_, repeated_keys_;
  // The most that a non-nested txn can cost.
  const uint64_t flat_copies_;
  const int64_t flat_reads_;
  limits::InFlightLimit copies_;  // copies that are proposed, but not completed
};

}  // namespace holdfast::server
