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
  std::unique_ptr<Pieces> pairs;  // may outlive the transaction and the store; see mvcc::Pin
  int64_t count = 0;              // as in a RangeResponse
  bool more = false;
};

// Selects what execute_range() would return, each pair as field `field` (below 16). `txn` must be able to read the
// request's revision. `stop` is as in mvcc::RangeOptions. Errors: those of `stop`.
//
// A range in key order takes constant memory. A sorted one, or one that sees changes of its own transaction, takes
// about 5 bytes for each pair, and 25 while it is sorted.
absl::StatusOr<SelectedPairs> select_pairs(mvcc::TxnRead& txn, const api::RangeView& request, uint32_t field,
                                           limits::StopToken* stop);

// Serializes `response` with the pairs that were left out of it or of the messages in it. Errors: response_too_large().
absl::StatusOr<api::EncodedResponse> serialize_response(const google::protobuf::MessageLite& response,
                                                        DeferredPairsList left_out);

}  // namespace holdfast::apply
