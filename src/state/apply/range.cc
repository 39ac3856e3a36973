#include "apply/range.h"

#include <algorithm>
#include <limits>

#include "apply/range_pieces.h"
#include "base/coverage_probe.h"
#include "base/mutant.h"
#include "rpc.pb.h"

namespace holdfast::apply {

namespace pb = etcdserverpb;

bool takes_last_keys(const api::RangeView& request) {
  return request.sort_target == pb::RangeRequest::KEY && request.sort_order == pb::RangeRequest::DESCEND &&
         request.limit > 0 && !request.has_revision_filters();
}

int64_t fetch_limit(const api::RangeView& request) {
  const bool limits_first = request.sort_order == pb::RangeRequest::NONE && mutant("apply.limit_before_sort");
  if (!request.has_default_order() && !takes_last_keys(request) && !limits_first) return 0;
  const int64_t limit = request.limit;
  return limit > 0 && limit < std::numeric_limits<int64_t>::max() ? limit + 1 : limit;
}

bool passes_filters(const api::RangeView& request, const mvcc::KeyValueView& pair) {
  const auto within = [](int64_t revision, int64_t min, int64_t max) {
    return (max == 0 || revision <= max) && (min == 0 || revision >= min);
  };
  return within(pair.mod_revision.value, request.min_mod_revision, request.max_mod_revision) &&
         within(pair.create_revision.value, request.min_create_revision, request.max_create_revision);
}

Revision oldest_match(const api::RangeView& request) {
  return Revision(std::max(request.min_mod_revision, request.min_create_revision));
}

namespace {

mvcc::RangeKind fetch_kind(const api::RangeView& request) {
  if (request.count_only) return mvcc::RangeKind::count_only;
  if (request.keys_only && request.sort_target != pb::RangeRequest::VALUE) return mvcc::RangeKind::keys_only;
  return mvcc::RangeKind::pairs;
}

using Pairs = google::protobuf::RepeatedPtrField<mvccpb::KeyValue>;

template <class Field>
void sort_by(Pairs& pairs, int order, Field field) {
  const auto less = [&](const mvccpb::KeyValue* a, const mvccpb::KeyValue* b) {
    return order == pb::RangeRequest::DESCEND ? field(*b) < field(*a) : field(*a) < field(*b);
  };
  // Stable, so that all members return the same order. In etcd the order of equal elements is arbitrary (KV-10).
  std::stable_sort(pairs.pointer_begin(), pairs.pointer_end(), less);
}

void sort(Pairs& pairs, const api::RangeView& request) {
  using Pair = mvccpb::KeyValue;
  const auto order = request.sort_order;
  switch (request.sort_target) {
    case pb::RangeRequest::KEY:  // descending: they came in ascending order
      std::reverse(pairs.pointer_begin(), pairs.pointer_end());
      return;
    case pb::RangeRequest::VERSION:
      return sort_by(pairs, order, [](const Pair& p) { return p.version(); });
    case pb::RangeRequest::CREATE:
      return sort_by(pairs, order, [](const Pair& p) { return p.create_revision(); });
    case pb::RangeRequest::MOD:
      return sort_by(pairs, order, [](const Pair& p) { return p.mod_revision(); });
    case pb::RangeRequest::VALUE:
      return sort_by(pairs, order, [](const Pair& p) { return std::string_view(p.value()); });
    default:
      return;  // check_range_request() rejects all others
  }
}

// Removes the pairs that a sorted range with a limit can't return any more, because `limit` others come before them.
// Returns the number of removed bytes.
size_t keep_first(Pairs& pairs, const api::RangeView& request) {
  const int limit = static_cast<int>(request.limit);
  const int removed = pairs.size() - limit;
  int begin = limit;
  if (request.sort_target == pb::RangeRequest::KEY) {
    begin = 0;  // descending: the last ones come first
  } else {
    sort(pairs, request);
  }
  size_t bytes = 0;
  for (int i = begin; i < begin + removed; ++i) bytes += pairs[i].ByteSizeLong();
  pairs.DeleteSubrange(begin, removed);
  return bytes;
}

// Fills `response`, except for its pairs.
absl::Status execute_large_range(mvcc::TxnRead& txn, const api::RangeView& request, limits::StopToken* stop,
                                 pb::RangeResponse& response, ResponseBudget& response_budget) {
  if (response_budget.memory != nullptr && response_budget.left_out_bytes > response_budget.memory->reservable_bytes())
    return absl::ResourceExhaustedError(
        "the response needs more than a quarter of --limit-client-memory; any writes in the transaction were applied");
  auto selected = select_pairs(txn, request, pb::RangeResponse::kKvsFieldNumber, stop);
  if (!selected.ok()) return selected.status();
  const size_t size = selected->pairs->size();
  if (size > response_budget.bytes) return response_too_large(kMessageBytesMax - response_budget.bytes + size);
  response_budget.bytes -= size;
  response_budget.left_out_bytes += selected->pairs->memory_bytes();
  response.mutable_header()->set_revision(txn.result_revision().value);
  response.set_more(selected->more);
  response.set_count(selected->count);
  response_budget.left_out->push_back({&response, pb::RangeResponse::kKvsFieldNumber, std::move(selected->pairs)});
  return absl::OkStatus();
}

}  // namespace

bool ResponseBudget::may_copy(const mvcc::KeyValueView& pair, const Thresholds& thresholds) {
  copied += sizeof(mvccpb::KeyValue) + 2 * sizeof(std::string) + pair.key.size() + pair.value.size();
  return left_out == nullptr || copied <= thresholds.response_copied_bytes;
}

void copy_pair(const mvcc::KeyValueView& from, mvccpb::KeyValue& to) {
  to.set_key(from.key.data(), from.key.size());
  if (!from.value.empty()) to.set_value(from.value.data(), from.value.size());
  to.set_create_revision(from.create_revision.value);
  to.set_mod_revision(from.mod_revision.value);
  to.set_version(from.version);
  to.set_lease(from.lease.value);
}

absl::Status execute_range(mvcc::TxnRead& txn, const api::RangeView& request, limits::StopToken* stop,
                           pb::RangeResponse& response, ResponseBudget* budget_left) {
  mvcc::RangeOptions options{.revision = Revision(request.revision),
                             .limit = fetch_limit(request),
                             .kind = fetch_kind(request),
                             .stop = stop,
                             .modified_from = oldest_match(request),
                             .takes_last = takes_last_keys(request)};
  const bool sorted = !request.has_default_order();
  const bool filtered = request.has_revision_filters();
  const auto passes = [&](const mvcc::KeyValueView& pair) { return passes_filters(request, pair); };
  const absl::FunctionRef<bool(const mvcc::KeyValueView&)> filter = passes;
  if (filtered) options.filter = &filter;
  const int64_t limit = request.limit;
  Pairs& pairs = *response.mutable_kvs();
  const Thresholds& thresholds = txn.thresholds();
  // A sorted range reads all its pairs. It keeps no more than twice its limit, but sorts rarely.
  const auto surplus = static_cast<int64_t>(thresholds.sort_surplus_pairs);
  const int64_t pairs_max =
      sorted && limit > 0 && limit < std::numeric_limits<int>::max() / 4 ? 2 * limit + surplus : 0;
  ResponseBudget own_budget;
  ResponseBudget& reply = budget_left != nullptr ? *budget_left : own_budget;
  size_t response_budget = reply.bytes;
  bool copying = true;
  size_t too_large = 0;  // size of the response with the first pair that doesn't fit

  limits::StopToken part(stop);
  if (!request.range_end.empty()) options.stop = &part;
  auto summary = txn.visit(request.key, request.range_end, options, [&](const mvcc::KeyValueView& pair) {
    if (filtered && !passes_filters(request, pair)) return;
    if (!sorted && limit > 0 && pairs.size() == limit) {
      response.set_more(true);
      return;
    }
    const size_t size = mvcc::encoded_size(pair);
    if (size > response_budget) {
      too_large = kMessageBytesMax - std::min(response_budget, kMessageBytesMax) + size;
      return part.stop();
    }
    copying = reply.may_copy(pair, thresholds);
    if (!copying) return part.stop();
    response_budget -= size;
    copy_pair(pair, *pairs.Add());
    if (pairs_max == 0 || pairs.size() < pairs_max) return;
    coverage_probe<"apply.sorted_range_trimmed">();
    response_budget += keep_first(pairs, request);
    response.set_more(true);
  });
  if (too_large != 0) return response_too_large(too_large);
  if (!copying) {
    coverage_probe<"apply.range_in_pieces">();
    Pairs().Swap(&pairs);
    return execute_large_range(txn, request, stop, response, reply);
  }
  if (!summary.ok()) return summary.status();
  reply.bytes = response_budget;

  if (sorted) {
    sort(pairs, request);
    if (limit > 0 && pairs.size() > limit) {
      pairs.DeleteSubrange(static_cast<int>(limit), pairs.size() - static_cast<int>(limit));
      response.set_more(true);
    }
    if (request.keys_only)
      for (mvccpb::KeyValue& pair : pairs) pair.clear_value();
  }
  response.mutable_header()->set_revision(summary->revision.value);
  response.set_count(summary->count);
  return absl::OkStatus();
}

}  // namespace holdfast::apply
