// execute_range() reads the keys of a Range request from a snapshot of the store (etcd txn/range.go; KV-02..12). It is
// used by the Range RPC on I/O threads, in txns, and for range entries that older members wrote to the Raft log.
// ResponseBudget tracks the remaining capacity of a response. Helper functions interpret a request's limit, filters and
// sort order, and copy pairs into a response.
#pragma once

#include <functional>

#include "absl/status/status.h"
#include "api/request_views.h"
#include "apply/result.h"
#include "apply/serialize.h"
#include "mvcc/store.h"

namespace etcdserverpb {
class RangeResponse;
}  // namespace etcdserverpb

namespace mvccpb {
class KeyValue;
}

namespace holdfast::apply {

// The remaining capacity of one response. All operations of a txn share it.
struct ResponseBudget {
  // Once a response is large, further key-value pairs stay in the store until they are sent, and this list gets
  // references to them. If null, all pairs are copied into the response.
  DeferredPairsList* left_out = nullptr;
  // The number of bytes by which the response may still grow.
  size_t bytes = kMessageBytesMax;
  // The memory of the pairs that may_copy() has counted.
  size_t copied = 0;
  // Set if the pairs requested with prev_kv are corrupt. The write is still executed, but its client gets an error.
  absl::Status corruption = {};
  // Further large ranges fail once the references in `left_out` exceed its reservable_bytes(). If null, there is no limit.
  const limits::MemoryBudget* memory = nullptr;
  size_t left_out_bytes = 0;

  // Counts the pair and returns true if it should be copied into the response.
  bool may_copy(const mvcc::KeyValueView& pair, const Thresholds& thresholds);
};

// Fills `response`, which must be empty: pairs, more, count, and a header with only the revision. `request` must have
// passed check_range_request(). `stop` can cancel the read, and may be null (KV-15). `response_budget` may be null.
// Errors: compacted, future_rev, those of `stop`, response_too_large(), RESOURCE_EXHAUSTED because of
// ResponseBudget::memory. May run on any thread that may use `txn`.
absl::Status execute_range(mvcc::TxnRead& txn, const api::RangeView& request, limits::StopToken* stop,
                           etcdserverpb::RangeResponse& response, ResponseBudget* response_budget = nullptr);

// Returns the limit for the store: one more than requested, to find out whether there are more keys. Returns 0 (no
// limit) if all pairs must be sorted first (KV-04, KV-11). It counts the pairs that pass the filters.
int64_t fetch_limit(const api::RangeView& request);
// True if fetch_limit() counts from the end of the range.
bool takes_last_keys(const api::RangeView& request);
// Checks the revision filters (KV-12).
bool passes_filters(const api::RangeView& request, const mvcc::KeyValueView& pair);
// No pair that was last modified before this revision passes the filters.
Revision oldest_match(const api::RangeView& request);

void copy_pair(const mvcc::KeyValueView& from, mvccpb::KeyValue& to);

}  // namespace holdfast::apply
