#include "server/range_stream.h"

#include <algorithm>
#include <limits>

#include "apply/range_pieces.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/wire.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/response_header.h"

namespace holdfast::server {

absl::StatusOr<EncodedRange> append_pairs(std::string& out, mvcc::TxnRead& txn, const api::RangeView& range,
                                          const RangeEncoding& encoding) {
  mvcc::RangeOptions options;
  options.revision = Revision(range.revision);
  // KV-04: read one pair more than the limit, to know whether there are more.
  options.limit = range.limit;
  if (range.limit > 0 && range.limit < std::numeric_limits<int64_t>::max()) ++options.limit;
  options.kind = range.count_only  ? mvcc::RangeKind::count_only
                 : range.keys_only ? mvcc::RangeKind::keys_only
                                   : mvcc::RangeKind::pairs;
  options.count = encoding.count;

  EncodedRange result{.revision = txn.result_revision()};
  limits::StopToken part(encoding.stop);
  options.stop = &part;
  auto summary = txn.visit(range.key, range.range_end, options, [&](const mvcc::KeyValueView& pair) {
    const bool at_limit = range.limit > 0 && result.pairs == range.limit;
    if (at_limit || (result.pairs != 0 && out.size() + pair.value.size() > encoding.bytes_max)) {
      result.more = true;
      result.cut = !at_limit;
      result.next_key.assign(pair.key);
      if (result.cut) part.stop();
      return;
    }
    apply::append_pair(out, etcdserverpb::RangeResponse::kKvsFieldNumber, pair);
    ++result.pairs;
  });
  if (result.cut) return result;
  if (!summary.ok()) return summary.status();
  result.count = summary->count;
  return result;
}

void append_more_and_count(std::string& out, bool more, int64_t count) {
  wire::Writer writer(out);
  if (more) writer.put_bool(3, true);
  writer.put_nonzero_int64(4, count);
}

namespace {

constexpr int64_t kFirstChunkLimit = 10;  // RS-03

// Returns a serialized RangeStreamResponse whose range_response (field 1) is `body`. It has no spare capacity, because
// the connection expects a message to need about as much memory as the previous one (grpc::Http2DelayedCalls).
std::string wrap(std::string_view body) {
  std::string message;
  message.reserve(1 + wire::kVarintBytesMax + body.size());
  wire::Writer(message).put_bytes(1, body);
  return message;
}

}  // namespace

RangeStream::RangeStream(const consensus::MemberInfo& member, const auth::Permissions& permissions, auth::Caller caller,
                         const api::RangeView& request, const limits::Requester& client, Options options)
    : member_(member),
      permissions_(permissions),
      caller_(std::move(caller)),
      stop_(client),
      options_(options),
      range_end_(request.range_end),
      next_key_(request.key),
      keys_only_(request.keys_only),
      count_only_(request.count_only),
      total_limit_(request.limit != 0 ? request.limit : std::numeric_limits<int64_t>::max()),
      chunk_limit_(std::min(kFirstChunkLimit, total_limit_)),
      revision_(request.revision) {}

absl::StatusOr<std::string> RangeStream::count_only() {
  const auto store = member_.store();
  mvcc::ReadTxn txn = store->read();
  std::string body;
  auto read =
      append_pairs(body, txn, {.key = next_key_, .range_end = range_end_, .revision = revision_, .count_only = true},
                   {.stop = &stop_});
  if (!read.ok()) return read.status();
  append_header(body, member_, read->revision);
  append_more_and_count(body, false, read->count);
  done_ = true;
  return wrap(body);
}

absl::StatusOr<std::string> RangeStream::next() {
  const std::string from = next_key_;
  absl::StatusOr<std::string> message = count_only_ ? count_only() : next_chunk();
  // After the read, so that it can't have seen a write that follows a revocation (RS-08).
  RETURN_IF_ERROR(permissions_.may_range(caller_, from, range_end_));
  return message;
}

absl::StatusOr<std::string> RangeStream::next_chunk() {
  const auto store = member_.store();
  mvcc::ReadTxn txn = store->read();
  const size_t bytes_max = txn.thresholds().stream_chunk_bytes;
  std::string pairs;
  // A growing string would leave the same amount of freed memory in the allocator, in blocks of all sizes.
  if (sent_ != 0) pairs.reserve(bytes_max + kDefaultPieceBytes);
  auto read = append_pairs(pairs, txn,
                           {.key = next_key_,
                            .range_end = range_end_,
                            .limit = chunk_limit_,
                            .revision = revision_,
                            .keys_only = keys_only_},
                           {.count = mvcc::Count::up_to_limit, .bytes_max = bytes_max, .stop = &stop_});
  if (!read.ok()) return read.status();
  if (header_revision_ == 0) {
    header_revision_ = read->revision.value;
    if (revision_ <= 0) revision_ = header_revision_;
  }
  sent_ += read->pairs;
  if (read->more) next_key_ = read->next_key;
  if (read->more && sent_ != total_limit_) {
    if (read->cut) coverage_probe<"server.stream_chunk_cut">();
    if (!read->cut) choose_next_limit(static_cast<int64_t>(pairs.size()));
    if (total_limit_ > 0) chunk_limit_ = std::min(chunk_limit_, total_limit_ - sent_);
    return wrap(pairs);
  }

  // RS-05: only the last message has a header, `more` and `count`.
  int64_t count = sent_;
  if (read->more) {
    std::string nothing;
    auto rest = append_pairs(nothing, txn,
                             {.key = next_key_, .range_end = range_end_, .revision = revision_, .count_only = true},
                             {.stop = &stop_});
    if (!rest.ok()) return rest.status();
    count += rest->count;
  }
  done_ = true;
  std::string header;
  append_header(header, member_, Revision(header_revision_));
  pairs.insert(0, header);
  append_more_and_count(pairs, read->more, count);
  return wrap(pairs);
}

// RS-03: doubles or halves the limit to get near the target size. It is at least 1, because 0 would mean no limit.
void RangeStream::choose_next_limit(int64_t chunk_bytes) {
  if (chunk_bytes < options_.target_chunk_bytes / 2)
    chunk_limit_ *= 2;
  else if (chunk_bytes > options_.target_chunk_bytes * 2)
    chunk_limit_ /= 2;
  chunk_limit_ = std::max<int64_t>(chunk_limit_, 1);
}

}  // namespace holdfast::server
