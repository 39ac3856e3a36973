// These functions execute Put, DeleteRange and Txn requests in a write transaction of the store (etcd
// server/etcdserver/txn; KV-20..26, TXN-05..17). They also evaluate a txn's compares, check operations before they run,
// and recognise and execute read-only txns.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/request_views.h"
#include "apply/range.h"
#include "base/types.h"
#include "mvcc/store.h"

namespace etcdserverpb {
class DeleteRangeRequest;
class DeleteRangeResponse;
class PutResponse;
class TxnRequest;
class TxnResponse;
}  // namespace etcdserverpb

namespace holdfast::apply {

using LeaseLookup = absl::FunctionRef<bool(LeaseId)>;  // returns true if the lease exists

// Checks that the lease exists and, for ignore_value and ignore_lease, that the key exists. Errors: lease_not_found,
// key_not_found.
absl::Status check_put_target(mvcc::TxnRead& txn, const LeaseLookup& leases, const api::PutView& put);

// Stores the pair. check_put_target() must have succeeded. If a delete in the same txn has removed the key since then
// (TRP-11), an ignored value or lease becomes empty. Returns the revision of the put.
Revision execute_put(mvcc::WriteTxn& txn, const api::PutView& put);
// Stores the pair like the overload above, and also fills `response`.
void execute_put(mvcc::WriteTxn& txn, const api::PutView& put, etcdserverpb::PutResponse& response,
                 ResponseBudget& response_budget);

// `response` may be null if nobody needs it.
void execute_delete_range(mvcc::WriteTxn& txn, const etcdserverpb::DeleteRangeRequest& request,
                          etcdserverpb::DeleteRangeResponse* response, ResponseBudget& response_budget);

// Executes Txn requests (etcd txn/txn.go; TXN-05..17) in three steps. The compares are evaluated against the state
// before the txn; this selects a branch of the txn and of all nested ones (the path). Then all operations on the path
// are checked. Then they are executed, which can't fail any more.

// A txn is read-only if all its operations are ranges, and serializable if all are serializable ranges (TXN-13). A
// nested txn counts as a write. A txn without operations is both.
bool is_txn_read_only(const etcdserverpb::TxnRequest& txn);
bool is_txn_serializable(const etcdserverpb::TxnRequest& txn);

// The results of the compares: for the txn itself, then for each nested txn on the path, in the order of execution.
using TxnPath = std::vector<bool>;
TxnPath compare_to_path(mvcc::TxnRead& txn, const etcdserverpb::TxnRequest& request);

// A dry run that detects corruption before a txn is proposed. Reads the stored values that applying it now would need:
// those that it compares, or keeps with ignore_value or ignore_lease. Any thread. Errors: corrupt_read_error(), and
// stop.status() if `stop` ends the read.
absl::Status read_needed_values(mvcc::TxnRead& txn, const etcdserverpb::TxnRequest& request, limits::StopToken& stop);

// Checks all operations on the path (TXN-10). Errors: future_rev, compacted, lease_not_found, key_not_found.
absl::Status check_txn_path(mvcc::TxnRead& txn, const LeaseLookup& leases, const etcdserverpb::TxnRequest& request,
                            const TxnPath& path);

// Executes a read-only txn (TXN-13). Any thread. `stop` can cancel the read, and may be null. Errors: those of
// check_txn_path(), those of `stop`, response_too_large() if the ranges return more than `response_budget.bytes`.
absl::StatusOr<std::unique_ptr<etcdserverpb::TxnResponse>> read_txn(mvcc::TxnRead& txn,
                                                                    const etcdserverpb::TxnRequest& request,
                                                                    limits::StopToken* stop = nullptr,
                                                                    ResponseBudget response_budget = {});

// Executes the operations on the path. If `response` is null, nobody waits for it: no response is built, and ranges are
// skipped (TXN-17). Returns response_too_large() if the ranges return more than `response_budget.bytes`. All writes are
// executed then too, but the response is incomplete.
absl::Status execute_txn(mvcc::WriteTxn& txn, const etcdserverpb::TxnRequest& request, const TxnPath& path,
                         etcdserverpb::TxnResponse* response, ResponseBudget response_budget = {});

}  // namespace holdfast::apply
