// RangeStream returns a large range in chunks, all read at the same revision. append_pairs() encodes the pairs of a
// RangeResponse directly from the store's records.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/call.h"
#include "api/request_views.h"
#include "auth/permissions.h"
#include "base/types.h"
#include "consensus/member_info.h"
#include "mvcc/store.h"

namespace holdfast::server {

// The result of append_pairs().
struct EncodedRange {
  int64_t pairs = 0;  // number of pairs written
  int64_t count = 0;  // RangeResponse.count
  bool more = false;  // the range has more pairs than the limit
  Revision revision;  // the store's current one, for the header
  // True if the read ended early at RangeEncoding::bytes_max. `more` is then set, but `count` isn't.
  bool cut = false;
  // If `more` is set: the key of the first pair that wasn't written.
  std::string next_key;
};

// The options of append_pairs().
struct RangeEncoding {
  mvcc::Count count = mvcc::Count::total;
  size_t bytes_max = SIZE_MAX;  // about how long `out` may get; the first pair is always appended
  limits::StopToken* stop = nullptr;
};

// Reads `range` and appends each key-value pair to `out`, as field 2 (kvs) of a serialized RangeResponse. A stored
// record is already the wire form of its KeyValue, so each pair is copied only once. Supports only ranges in key order
// without revision filters; apply/range.h handles the others.
// The caller adds `more` and `count` with append_more_and_count(), because a stream sends them only in its last
// message.
absl::StatusOr<EncodedRange> append_pairs(std::string& out, mvcc::TxnRead& txn, const api::RangeView& range,
                                          const RangeEncoding& encoding);
void append_more_and_count(std::string& out, bool more, int64_t count);

// Produces the messages of one RangeStream call, one for each call of next() (RS-01..08; etcd rangeStream). No
// transaction stays open between two chunks. Later chunks read at the revision of the first, and fail if it has been
// compacted, or if the caller may no longer read the range.
//
// Use it on one executor.
class RangeStream {
 public:
  struct Options {
    int64_t target_chunk_bytes = 1'572'864;  // --max-request-bytes (RS-03)
  };
  // `client` must outlive the stream.
  RangeStream(const consensus::MemberInfo& member, const auth::Permissions& permissions, auth::Caller caller,
              const api::RangeView& request, const limits::Requester& client, Options options);

  // Returns the next message, a serialized RangeStreamResponse with its header, if it has one (RS-05, RS-07), or the
  // error that ends the stream. Must not be called after is_done() or an error.
  absl::StatusOr<std::string> next();
  // True if next() has returned the last message.
  bool is_done() const { return done_; }

 private:
  absl::StatusOr<std::string> count_only();
  absl::StatusOr<std::string> next_chunk();
  void choose_next_limit(int64_t chunk_bytes);

  const consensus::MemberInfo& member_;
  const auth::Permissions& permissions_;
  const auth::Caller caller_;
  limits::StopToken stop_;
  const Options options_;

  std::string range_end_;
  std::string next_key_;
  bool keys_only_;
  bool count_only_;
  int64_t total_limit_;  // INT64_MAX if the request has 0; negative: no limit
  int64_t chunk_limit_;
  int64_t sent_ = 0;
  int64_t revision_;             // to read at; 0 until the first chunk sets it
  int64_t header_revision_ = 0;  // the store's when the first chunk was read
  bool done_ = false;
};

}  // namespace holdfast::server
