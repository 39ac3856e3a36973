// Finds transactions that put a key and then delete it. Watchers would get a value that the key had at no revision. etcd
// refuses most of them as duplicates, but misses later nested transactions and deletes without an end (TXN-03, TXN-04).
#pragma once

#include "absl/status/status.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace holdfast::api {

// Returns duplicate_key, unless the conditions of each such put and delete exclude each other. Returns too_many_ops if more
// than a million conditions would have to be compared. Pure.
absl::Status check_no_put_is_deleted(const etcdserverpb::TxnRequest& request);

}  // namespace holdfast::api
