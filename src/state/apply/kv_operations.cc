#include "apply/kv_operations.h"

#include <algorithm>
#include <optional>
#include <ranges>
#include <span>
#include <tuple>

#include "apply/range_pieces.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "rpc.pb.h"

namespace holdfast::apply {

absl::Status check_put_target(mvcc::TxnRead& txn, const LeaseLookup& leases, const api::PutView& put) {
  if (put.lease && !leases(put.lease)) return error(EtcdError::lease_not_found);
  if (!put.ignore_value && !put.ignore_lease) return absl::OkStatus();
  bool found = false;
  auto summary =
      txn.visit(put.key, {}, {.kind = mvcc::RangeKind::indexed}, [&](const mvcc::KeyValueView&) { found = true; });
  if (!summary.ok()) return summary.status();
  return found ? absl::OkStatus() : error(EtcdError::key_not_found);
}

Revision execute_put(mvcc::WriteTxn& txn, const api::PutView& put) {
  std::optional<mvcc::KeyValue> previous;
  if (put.ignore_value || put.ignore_lease) previous = txn.get_for_change(put.key);
  std::string_view value = put.value;
  LeaseId lease = put.lease;
  if (put.ignore_value) value = previous ? std::string_view(previous->value) : std::string_view();
  if (put.ignore_lease) lease = previous ? previous->lease : LeaseId(0);

  return txn.put(put.key, value, lease);
}

namespace {

// Adds the pairs that are about to be changed to `response`: through `copy` while the budget allows, otherwise as
// DeferredPairs. Returns false in that case; the caller must remove the copies.
bool add_previous_pairs(mvcc::WriteTxn& txn, const api::RangeView& range, const google::protobuf::MessageLite& response,
                        uint32_t field, ResponseBudget& response_budget, mvcc::PairVisitor copy) {
  bool copying = true;
  limits::StopToken stop(nullptr);
  const auto summary = txn.visit(range.key, range.range_end, {.stop = &stop}, [&](const mvcc::KeyValueView& pair) {
    copying = response_budget.may_copy(pair, txn.thresholds());
    copying ? copy(pair) : stop.stop();
  });
  if (copying) {
    response_budget.corruption.Update(summary.status());
    return true;
  }
  coverage_probe<"apply.previous_pairs_in_pieces">();
  auto selected = select_pairs(txn, range, field, nullptr);
  response_budget.corruption.Update(selected.status());
  if (selected.ok()) response_budget.left_out->push_back({&response, field, std::move(selected->pairs)});
  return false;
}

}  // namespace

void execute_put(mvcc::WriteTxn& txn, const api::PutView& put, etcdserverpb::PutResponse& response,
                 ResponseBudget& response_budget) {
  if (put.prev_kv)
    add_previous_pairs(txn, {.key = put.key}, response, etcdserverpb::PutResponse::kPrevKvFieldNumber, response_budget,
                       [&](const mvcc::KeyValueView& pair) { copy_pair(pair, *response.mutable_prev_kv()); });
  response.mutable_header()->set_revision(execute_put(txn, put).value);
}

void execute_delete_range(mvcc::WriteTxn& txn, const etcdserverpb::DeleteRangeRequest& request,
                          etcdserverpb::DeleteRangeResponse* response, ResponseBudget& response_budget) {
  if (request.prev_kv() && response != nullptr) {
    const auto copy = [&](const mvcc::KeyValueView& pair) { copy_pair(pair, *response->add_prev_kvs()); };
    if (!add_previous_pairs(txn, {.key = request.key(), .range_end = request.range_end()}, *response,
                            etcdserverpb::DeleteRangeResponse::kPrevKvsFieldNumber, response_budget, copy))
      response->clear_prev_kvs();
  }
  const int64_t deleted = txn.delete_range(request.key(), request.range_end());
  if (response == nullptr) return;
  response->set_deleted(deleted);
  response->mutable_header()->set_revision(txn.result_revision().value);
}

namespace {

namespace pb = etcdserverpb;
using Operations = google::protobuf::RepeatedPtrField<pb::RequestOp>;

template <class Accept>
bool all_operations(const pb::TxnRequest& txn, Accept accept) {
  for (const Operations* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch)
      if (!accept(operation)) return false;
  return true;
}

// Iterates over a TxnPath in the order in which it was built: a txn, then the txns nested in its selected branch.
class PathWalk {
 public:
  explicit PathWalk(const TxnPath& path) : path_(path) {}
  const Operations& take_branch(const pb::TxnRequest& txn) {
    succeeded_ = path_.at(next_++);
    return succeeded_ ? txn.success() : txn.failure();
  }
  bool succeeded() const { return succeeded_; }  // of the branch just taken

 private:
  const TxnPath& path_;
  size_t next_ = 0;
  bool succeeded_ = false;
};

// --- compares ---

int64_t compared_number(const pb::Compare& compare) {
  switch (compare.target_union_case()) {
    case pb::Compare::kVersion:
      return compare.target() == pb::Compare::VERSION ? compare.version() : 0;
    case pb::Compare::kCreateRevision:
      return compare.target() == pb::Compare::CREATE ? compare.create_revision() : 0;
    case pb::Compare::kModRevision:
      return compare.target() == pb::Compare::MOD ? compare.mod_revision() : 0;
    case pb::Compare::kLease:
      return compare.target() == pb::Compare::LEASE ? compare.lease() : 0;
    default:
      return 0;
  }
}

int order_of(const pb::Compare& compare, const mvcc::KeyValueView& pair) {
  int64_t found = 0;
  switch (compare.target()) {
    case pb::Compare::VALUE: {
      const std::string_view value =
          compare.target_union_case() == pb::Compare::kValue ? compare.value() : std::string_view();
      return pair.value.compare(value);
    }
    case pb::Compare::CREATE:
      found = pair.create_revision.value;
      break;
    case pb::Compare::MOD:
      found = pair.mod_revision.value;
      break;
    case pb::Compare::VERSION:
      found = pair.version;
      break;
    case pb::Compare::LEASE:
      found = pair.lease.value;
      break;
    default:
      return 0;
  }
  const int64_t wanted = compared_number(compare);
  return found < wanted ? -1 : found > wanted ? 1 : 0;
}

bool holds(const pb::Compare& compare, const mvcc::KeyValueView& pair) {
  const int order = order_of(compare, pair);
  switch (compare.result()) {
    case pb::Compare::EQUAL:
      return order == 0;
    case pb::Compare::NOT_EQUAL:
      return order != 0;
    case pb::Compare::GREATER:
      return order > 0;
    case pb::Compare::LESS:
      return order < 0;
    default:
      return true;
  }
}

using Compares = google::protobuf::RepeatedPtrField<pb::Compare>;

// Evaluates compares of the same key or range, which is read only once.
bool hold(mvcc::TxnRead& txn, std::span<const pb::Compare* const> compares, limits::StopToken* stop) {
  const pb::Compare& first = *compares.front();
  const bool needs_record = std::any_of(compares.begin(), compares.end(), [](const pb::Compare* compare) {
    return compare->target() == pb::Compare::VALUE || compare->target() == pb::Compare::LEASE;
  });
  mvcc::RangeOptions options{.kind = needs_record ? mvcc::RangeKind::pairs : mvcc::RangeKind::indexed};
  const auto all_of = [&](auto holds_for) { return std::all_of(compares.begin(), compares.end(), holds_for); };
  bool found = false;
  bool all_hold = true;
  limits::StopToken part(stop);
  if (stop != nullptr || !first.range_end().empty()) options.stop = &part;
  auto summary = txn.visit(first.key(), first.range_end(), options, [&](const mvcc::KeyValueView& pair) {
    found = true;
    part.step(pair.encoded.size() / mvcc::kBytesPerStep);  // the store doesn't count the last value
    if (all_hold) all_hold = all_of([&](const pb::Compare* compare) { return holds(*compare, pair); });
    if (!all_hold) part.stop();
  });
  if (!summary.ok()) return false;
  if (found) return all_hold;
  // A missing key has no value to compare, but its version and revisions count as 0 (TXN-07).
  return all_of([](const pb::Compare* compare) {
    return compare->target() != pb::Compare::VALUE && holds(*compare, mvcc::KeyValueView{});
  });
}

bool all_hold(mvcc::TxnRead& txn, const Compares& compares, limits::StopToken* stop) {
  std::vector<const pb::Compare*> of_ranges;
  for (const pb::Compare& each : compares) {
    const pb::Compare* const compare = &each;
    if (!compare->range_end().empty())
      of_ranges.push_back(compare);
    else if (!hold(txn, {&compare, 1}, stop))
      return false;
  }
  const auto range_of = [](const pb::Compare* compare) { return std::tie(compare->key(), compare->range_end()); };
  std::ranges::sort(of_ranges, {}, range_of);
  return std::ranges::all_of(
      of_ranges | std::views::chunk_by([&](const auto* a, const auto* b) { return range_of(a) == range_of(b); }),
      [&](const auto& group) { return hold(txn, group, stop); });
}

void append_path(mvcc::TxnRead& txn, const pb::TxnRequest& request, limits::StopToken* stop, TxnPath& path) {
  const bool succeeded = all_hold(txn, request.compare(), stop);
  path.push_back(succeeded);
  for (const pb::RequestOp& operation : succeeded ? request.success() : request.failure())
    if (operation.has_request_txn()) append_path(txn, operation.request_txn(), stop, path);
}

// --- checks ---

absl::Status check_range_revision(const mvcc::TxnRead& txn, int64_t revision) {
  if (revision == 0) return absl::OkStatus();
  if (revision > txn.revision().value) return error(EtcdError::future_rev);
  if (revision < txn.compacted_revision().value) return error(EtcdError::compacted);
  return absl::OkStatus();
}

absl::Status check_branch(mvcc::TxnRead& txn, const LeaseLookup& leases, const pb::TxnRequest& request,
                          PathWalk& walk) {
  for (const pb::RequestOp& operation : walk.take_branch(request)) {
    absl::Status status;
    if (operation.has_request_range())
      status = check_range_revision(txn, operation.request_range().revision());
    else if (operation.has_request_put())
      status = check_put_target(txn, leases, api::view_of(operation.request_put()));
    else if (operation.has_request_txn())
      status = check_branch(txn, leases, operation.request_txn(), walk);
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

void read_kept_values(mvcc::TxnRead& txn, const pb::TxnRequest& request, PathWalk& walk, limits::StopToken& stop) {
  for (const pb::RequestOp& operation : walk.take_branch(request)) {
    if (const pb::PutRequest& put = operation.request_put(); put.ignore_value() || put.ignore_lease())
      (void)txn.visit(put.key(), {}, {.stop = &stop},
                      [&](const mvcc::KeyValueView& pair) { stop.step(pair.encoded.size() / mvcc::kBytesPerStep); });
    if (operation.has_request_txn()) read_kept_values(txn, operation.request_txn(), walk, stop);
  }
}

// --- execution ---

absl::Status read_branch(mvcc::TxnRead& txn, const pb::TxnRequest& request, PathWalk& walk, limits::StopToken* stop,
                         pb::TxnResponse& response, ResponseBudget& response_budget) {
  const Operations& operations = walk.take_branch(request);
  response.set_succeeded(walk.succeeded());
  for (const pb::RequestOp& operation : operations) {
    auto& reply = *response.add_responses()->mutable_response_range();
    RETURN_IF_ERROR(execute_range(txn, api::view_of(operation.request_range()), stop, reply, &response_budget));
  }
  return absl::OkStatus();
}

// `response_status` becomes response_too_large() when a range doesn't fit. The ranges after it are skipped.
void write_branch(mvcc::WriteTxn& txn, const pb::TxnRequest& request, PathWalk& walk, ResponseBudget& response_budget,
                  absl::Status& response_status, pb::TxnResponse* response) {
  const Operations& operations = walk.take_branch(request);
  if (response != nullptr) {
    response->set_succeeded(walk.succeeded());
    response->mutable_header();
  }
  for (const pb::RequestOp& operation : operations) {
    pb::ResponseOp* reply = response != nullptr ? response->add_responses() : nullptr;
    switch (operation.request_case()) {
      case pb::RequestOp::kRequestRange: {
        if (reply == nullptr || !response_status.ok()) break;  // TXN-17
        response_status = execute_range(txn, api::view_of(operation.request_range()), nullptr,
                                        *reply->mutable_response_range(), &response_budget);
        CHECK(response_status.ok() || absl::IsResourceExhausted(response_status) ||
                  backend::is_corrupt_read(response_status),
              "a checked range in a txn failed: {}", message(response_status));  // TXN-15
        break;
      }
      case pb::RequestOp::kRequestPut:
        if (reply != nullptr) {
          execute_put(txn, api::view_of(operation.request_put()), *reply->mutable_response_put(), response_budget);
        } else {
          execute_put(txn, api::view_of(operation.request_put()));
        }
        break;
      case pb::RequestOp::kRequestDeleteRange:
        execute_delete_range(txn, operation.request_delete_range(),
                             reply != nullptr ? reply->mutable_response_delete_range() : nullptr, response_budget);
        break;
      case pb::RequestOp::kRequestTxn:
        write_branch(txn, operation.request_txn(), walk, response_budget, response_status,
                     reply != nullptr ? reply->mutable_response_txn() : nullptr);
        break;
      case pb::RequestOp::REQUEST_NOT_SET:
        break;
    }
  }
}

}  // namespace

bool is_txn_read_only(const pb::TxnRequest& txn) {
  return all_operations(txn, [](const pb::RequestOp& operation) { return operation.has_request_range(); });
}

bool is_txn_serializable(const pb::TxnRequest& txn) {
  if (txn.success().empty() && txn.failure().empty()) return mutant("server.compares_without_read_index");
  return all_operations(txn, [](const pb::RequestOp& operation) {
    return operation.has_request_range() && operation.request_range().serializable();
  });
}

TxnPath compare_to_path(mvcc::TxnRead& txn, const pb::TxnRequest& request) {
  TxnPath path;
  append_path(txn, request, nullptr, path);
  return path;
}

absl::Status read_needed_values(mvcc::TxnRead& txn, const pb::TxnRequest& request, limits::StopToken& stop) {
  TxnPath path;
  append_path(txn, request, &stop, path);
  PathWalk walk(path);
  read_kept_values(txn, request, walk, stop);
  if (txn.has_seen_corruption()) return backend::corrupt_read_error();
  return stop.step() ? stop.status() : absl::OkStatus();
}

absl::Status check_txn_path(mvcc::TxnRead& txn, const LeaseLookup& leases, const pb::TxnRequest& request,
                            const TxnPath& path) {
  PathWalk walk(path);
  return check_branch(txn, leases, request, walk);
}

absl::StatusOr<std::unique_ptr<pb::TxnResponse>> read_txn(mvcc::TxnRead& txn, const pb::TxnRequest& request,
                                                          limits::StopToken* stop, ResponseBudget response_budget) {
  TxnPath path;
  append_path(txn, request, stop, path);
  // In both cases, the path may be wrong.
  if (stop != nullptr && stop->step()) return stop->status();
  if (txn.has_seen_corruption()) return backend::corrupt_read_error();
  const auto no_lease = [](LeaseId) { return false; };
  RETURN_IF_ERROR(check_txn_path(txn, no_lease, request, path));
  auto response = std::make_unique<pb::TxnResponse>();
  PathWalk walk(path);
  RETURN_IF_ERROR(read_branch(txn, request, walk, stop, *response, response_budget));
  response->mutable_header()->set_revision(txn.revision().value);
  return response;
}

absl::Status execute_txn(mvcc::WriteTxn& txn, const pb::TxnRequest& request, const TxnPath& path,
                         pb::TxnResponse* response, ResponseBudget response_budget) {
  PathWalk walk(path);
  absl::Status response_status;
  write_branch(txn, request, walk, response_budget, response_status, response);
  if (response != nullptr) response->mutable_header()->set_revision(txn.result_revision().value);
  return response_budget.corruption.ok() ? response_status : response_budget.corruption;
}

}  // namespace holdfast::apply
