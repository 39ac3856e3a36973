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
// it (`duplicate_key`). A put with ignore_value or ignore_lease after an open-ended delete of its key also gets
// `duplicate_key`, because it would crash etcd (VD-47). The first check limits the cost of the second. `max_ops` is
// --max-txn-ops.
absl::Status check_txn_request(const etcdserverpb::TxnRequest& request, int max_ops);

// Estimates how much stored data a txn copies: a put with ignore_value rewrites its key's current value, however small
// the request is. Returns the sum of `weight(key)` over these puts, taking the heavier branch of each (nested) txn.
uint64_t weigh_value_copies(const etcdserverpb::TxnRequest& request,
                            absl::FunctionRef<uint64_t(std::string_view key)> weight);

// A range of keys that several compares and operations of a txn read. Its strings belong to the request.
struct Overlap {
  std::string_view key, end;  // [key, end); an end of "\0" means no upper bound
  uint64_t surplus;           // the number of compares and operations that read the range, minus `times`
  uint64_t puts = 0;          // the number of the txn's own puts whose key is in the range
};
// Finds the keys that a txn scans repeatedly. Returns the disjoint ranges that are covered by more than `times` of its
// compares, ranges and deletes, in all branches together. Single-key operations don't count.
std::vector<Overlap> find_overlaps(const etcdserverpb::TxnRequest& request, int64_t times);

// Functions that check all permissions that one request needs, in etcd's order (etcd apply/apply_auth.go). The order
// decides which error the client gets.

// Returns a lease's first key at or after `from`; nothing if there is no such key or lease.
using FirstLeaseKey = absl::FunctionRef<std::optional<std::string>(LeaseId, std::string_view from)>;

// A put or delete needs write permission, and with prev_kv also read permission. A put with a lease also needs write
// permission for all keys attached to that lease (KV-22, KV-25).
absl::Status check_put(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const PutView& put);
absl::Status check_delete(const auth::Permissions& permissions, const auth::Caller& caller,
                          const etcdserverpb::DeleteRangeRequest& request);
// Checks the compares and both branches, as the etcd release `rules` does (TXN-14).
absl::Status check_txn(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const etcdserverpb::TxnRequest& txn, Release rules = kOwnRelease);
// Like check_txn(), but for a put with a lease it doesn't check the keys already attached to that lease. Those are
// checked when the entry is applied.
inline absl::Status check_txn_keys(const auth::Permissions& permissions, const auth::Caller& caller,
                                   const etcdserverpb::TxnRequest& txn) {
  return check_txn(permissions, [](LeaseId, std::string_view) { return std::nullopt; }, caller, txn);
}
// Checks that the caller has `access` to all keys of the lease (LEA-04). Always OK for an admin. It is fast even for
// large leases, because it looks up only one key for each range that the caller may access.
absl::Status check_lease_keys(const auth::Permissions& permissions, const FirstLeaseKey& first_key,
                              const auth::Caller& caller, LeaseId lease, auth::Access access = auth::Access::write);

}  // namespace holdfast::api
