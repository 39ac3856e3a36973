// select_pairs() finds and measures the key-value pairs of a large range without copying them. They are read from the
// store again while the client receives them (docs/decisions/0060). serialize_response() encodes a response together
// with such pairs.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "api/call.h"
#include "api/request_views.h"
#include "apply/result.h"
#include "base/pieces.h"
#include "mvcc/store.h"

namespace holdfast::apply {

// Appends the pair as a field of type mvccpb.KeyValue.
void append_pair(std::string& out, uint32_t field, const mvcc::KeyValueView& pair);

struct SelectedPairs {
  // Produces the encoded pairs piece by piece. May outlive the transaction and the store (mvcc::Pin).
  std::unique_ptr<Pieces> pairs;
  // `count` and `more` are the RangeResponse fields of the same names.
  int64_t count = 0;
  bool more = false;
};

// Selects what execute_range() would return, to be encoded as the repeated protobuf field number `field`, which must be
// below 16. `txn` must be able to read the request's revision. `stop` can cancel the read, and may be null. Errors:
// those of `stop`.
//
// A range in key order takes constant memory. A sorted one, or one that sees changes of its own transaction, takes
// about 5 bytes for each pair, and 25 while it is sorted.
absl::StatusOr<SelectedPairs> select_pairs(mvcc::TxnRead& txn, const api::RangeView& request, uint32_t field,
                                           limits::StopToken* stop);

// Serializes `response` and inserts `left_out`: the pairs from select_pairs() that belong in the response or its nested
// messages, but weren't copied into them. Errors: response_too_large().
absl::StatusOr<api::EncodedResponse> serialize_response(const google::protobuf::MessageLite& response,
                                                        DeferredPairsList left_out);

}  // namespace holdfast::apply
