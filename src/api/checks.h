// These functions validate the fields of client requests (etcd v3rpc/key.go; KV-01,
// KV-10, KV-23, KV-24, RS-02, TXN-01..04). They return the errors of base/errors.h. Pure functions.
//
// A second group of functions checks that the caller has permission for the keys of a write or a lease.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "api/etcd_rules.h"
#include "api/request_views.h"
#include "auth/permissions.h"
#include "base/types.h"

namespace etcdserverpb {
class DeleteRangeRequest;
class TxnRequest;
}  // namespace etcdserverpb

namespace holdfast::api {

absl::Status check_range_request(const RangeView& request);
absl::Status check_range_stream_request(const RangeView& request);
absl::Status check_put_request(const PutView& request);
absl::Status check_delete_request(const etcdserverpb::DeleteRangeRequest& request);
// Checks first the number of operations and their fields, then whether one branch puts a key twice or puts and deletes
// it (`duplicate_key`, also for VD-47). The first check limits the cost of the second. `max_ops` is --max-txn-ops.
absl::Status check_txn_request(const etcdserverpb::TxnRequest& request, int max_ops);

// Returns the largest sum of `weight(key)` over the puts with ignore_value that the txn can execute. Each of them
// copies a stored value.
uint64_t weigh_value_copies(const etcdserverpb::TxnRequest& request,
                            absl::FunctionRef<uint64_t(std::string_view key)> weight);

// A range of keys that several compares and operations of a txn read. Its strings belong to the request.
struct Overlap {
  std::string_view key, end;  // "\0": no end
  uint64_t surplus;           // how many more than the given number read it
  uint64_t puts = 0;          // keys that the txn itself may add to it
};
// Returns the disjoint ranges that more than `times` compares and operations read, counting all branches.
std::vector<Overlap> find_overlaps(const etcdserverpb::TxnRequest& request, int64_t times);

// Functions that check all permissions that one request needs, in etcd's order (etcd apply/apply_auth.go). The order
// decides which error the client gets.

// Returns a lease's first key at or after `from`; nothing if there is no such key or lease.
using FirstLeaseKey = absl::FunctionRef<std::optional<std::string>(LeaseId, std::string_view from)>;

// KV-22, KV-25.
absl::Status check_put(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const PutView& put);
absl::Status check_delete(const auth::Permissions& permissions, const auth::Caller& caller,
                          const etcdserverpb::DeleteRangeRequest& request);
// Checks both branches (TXN-14).
absl::Status check_txn(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const etcdserverpb::TxnRequest& txn, Release rules = kOwnRelease);
// The same, but ignores the other keys of the leases that its puts name. Apply checks those.
inline absl::Status check_txn_keys(const auth::Permissions& permissions, const auth::Caller& caller,
                                   const etcdserverpb::TxnRequest& txn) {
  return check_txn(permissions, [](LeaseId, std::string_view) { return std::nullopt; }, caller, txn);
}
// Requires the permission for all keys of the lease (LEA-04). Always OK for an admin. Looks at one key in each of the
// caller's ranges, however many the lease has.
absl::Status check_lease_keys(const auth::Permissions& permissions, const FirstLeaseKey& first_key,
                              const auth::Caller& caller, LeaseId lease, auth::Access access = auth::Access::write);

}  // namespace holdfast::api
