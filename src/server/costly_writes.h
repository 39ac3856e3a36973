// CostlyWrites proposes the writes that can cost far more than their size: puts with ignore_value, which copy a stored
// value, and nested transactions that read keys or values hundreds of times. etcd has no limit for either, and one such
// request can stop all its members for minutes, or exhaust their memory.
//
// A write takes three steps before it is proposed:
//  1. Its caller's permissions are checked, so that a stranger can't use up what all clients share. So is the
//     alarm NOSPACE, during which all puts come here: refusing them in apply would use up the log's reserve.
//  2. If it could cost more than a transaction without nested ones, it is measured against the store on a reader thread.
//     It is also refused if it needs a damaged value, because applying it would stop this member. That
//     search has a budget, so it may miss damage in a large range.
//  3. It waits while many copies are in progress. The alarm NOSPACE stops only later requests, so without a limit,
//     those that are proposed already could fill the disks.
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

  // True if the txn must be proposed here. It must have passed api::check_txn_request().
  bool is_costly(const etcdserverpb::TxnRequest& txn) const;

  // `done` runs on context.reply_on, perhaps inside the call. Errors: those of the proposal and of the permissions,
  // too_many_ops from step 2, and timeout or too_many_requests from step 3.
  void propose_put(const api::CallContext& context, const api::PutView& put, consensus::ProposalDone done);
  void propose_txn(const api::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> txn,
                   std::string_view bytes, const limits::Requester& client, consensus::ProposalDone done);

 private:
  struct Write;
  using WritePtr = std::shared_ptr<Write>;  // shared by the tasks of its steps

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
  // What a txn without nested ones can do.
  const uint64_t flat_copies_;
  const int64_t flat_reads_;
  limits::InFlightLimit copies_;  // those that are proposed, but not answered
};

}  // namespace holdfast::server
