// Refuses transactions that etcd accepts, but that would give a wrong result. Only the member that gets the client's request
// checks this; a leader must still accept what etcd members forward.
#pragma once

#include "absl/status/status.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace holdfast::api {

// `request` must have passed check_txn_request(). Pure. Errors:
//  - INVALID_ARGUMENT for a compare that has an unknown result or target, or an operand of another target (TXN-06).
//  - duplicate_key if it puts a key and then deletes it, unless their conditions exclude each other. Watchers would get a value
//    that the key had at no revision. etcd misses this in later nested transactions, and for deletes without an end (TXN-04).
//  - too_many_ops if more than a million conditions would have to be compared for that.
absl::Status check_txn_meaning(const etcdserverpb::TxnRequest& request);

}  // namespace holdfast::api
