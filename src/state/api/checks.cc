#include "api/checks.h"

#include <algorithm>
#include <string_view>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/flat_hash_set.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::api {

namespace {

namespace pb = etcdserverpb;
using Operations = google::protobuf::RepeatedPtrField<pb::RequestOp>;

// The set of deleted keys: single keys, and merged ranges. A range with end <= begin is empty. So a delete without an
// upper bound (end "\0") conflicts with no put, as in etcd (TXN-04).
class DeletedKeys {
 public:
  void add(const pb::DeleteRangeRequest& request) {
    if (request.range_end().empty())
      keys_.insert(request.key());
    else
      add(request.key(), request.range_end());
  }
  void add(const DeletedKeys& other) {
    keys_.insert(other.keys_.begin(), other.keys_.end());
    for (const auto& [begin, end] : other.ranges_) add(begin, end);
  }
  bool contains(std::string_view key) const {
    if (keys_.contains(key)) return true;
    auto after = ranges_.upper_bound(key);
    return after != ranges_.begin() && key < std::prev(after)->second;
  }

 private:
  void add(std::string_view begin, std::string_view end) {
    if (end <= begin) return;
    auto it = ranges_.upper_bound(begin);
    if (it != ranges_.begin() && std::prev(it)->second >= begin) {
      --it;
      begin = it->first;
    }
    while (it != ranges_.end() && it->first <= end) {
      end = std::max(end, it->second);
      it = ranges_.erase(it);
    }
    ranges_[begin] = end;
  }

  absl::flat_hash_set<std::string_view> keys_;
  absl::btree_map<std::string_view, std::string_view> ranges_;  // begin to end; they neither overlap nor touch
};

// The keys that a branch and its nested txns write.
struct Writes {
  absl::flat_hash_set<std::string_view> puts;
  DeletedKeys deletes;
};

// Collects the writes of a branch. Returns false if two of them conflict. Like etcd, it doesn't compare all pairs: the
// puts of a nested txn are compared with the deletes of earlier txns and of the surrounding branch, but not with those
// of later txns.
bool collect(const Operations& operations, Writes& writes) {
  for (const pb::RequestOp& operation : operations)
    if (operation.has_request_delete_range()) writes.deletes.add(operation.request_delete_range());

  for (const pb::RequestOp& operation : operations) {
    if (!operation.has_request_txn()) continue;
    Writes then_writes;
    Writes else_writes;
    if (!collect(operation.request_txn().success(), then_writes) ||
        !collect(operation.request_txn().failure(), else_writes))
      return false;
    for (std::string_view key : then_writes.puts)
      if (!writes.puts.insert(key).second || writes.deletes.contains(key)) return false;
    for (std::string_view key : else_writes.puts) {
      // Both branches may put the same key, because only one of them is executed.
      if (!writes.puts.insert(key).second && !then_writes.puts.contains(key)) return false;
      if (writes.deletes.contains(key)) return false;
    }
    writes.deletes.add(then_writes.deletes);
    writes.deletes.add(else_writes.deletes);
  }

  for (const pb::RequestOp& operation : operations) {
    if (!operation.has_request_put()) continue;
    const std::string& key = operation.request_put().key();
    if (!writes.puts.insert(key).second || writes.deletes.contains(key)) return false;
  }
  return true;
}

// Returns true if a put needs the old value or lease of a key that an earlier delete without an upper bound has
// removed. Every etcd release crashes when it applies that (VD-47). `deleted_from` is the lowest key of
// such deletes.
bool reuses_deleted_key(const pb::TxnRequest& txn, std::optional<std::string_view>& deleted_from) {
  const std::optional<std::string_view> before = deleted_from;
  for (const Operations* branch : {&txn.success(), &txn.failure()}) {
    std::optional<std::string_view> from = before;
    for (const pb::RequestOp& operation : *branch) {
      const pb::PutRequest& put = operation.request_put();
      if (from && (put.ignore_value() || put.ignore_lease()) && put.key() >= *from) return true;
      if (operation.has_request_txn() && reuses_deleted_key(operation.request_txn(), from)) return true;
      const pb::DeleteRangeRequest& range = operation.request_delete_range();
      if (range.range_end() == std::string_view("\0", 1) && (!from || range.key() < *from)) from = range.key();
    }
    if (from && (!deleted_from || *from < *deleted_from)) deleted_from = from;
  }
  return false;
}

absl::Status check_txn_fields(const pb::TxnRequest& request, int max_ops);

absl::Status check_operation(const pb::RequestOp& operation, int max_ops) {
  switch (operation.request_case()) {
    case pb::RequestOp::kRequestRange:
      return check_range_request(view_of(operation.request_range()));
    case pb::RequestOp::kRequestPut:
      return check_put_request(view_of(operation.request_put()));
    case pb::RequestOp::kRequestDeleteRange:
      return check_delete_request(operation.request_delete_range());
    case pb::RequestOp::kRequestTxn:
      return check_txn_fields(operation.request_txn(), max_ops);
    case pb::RequestOp::REQUEST_NOT_SET:
      break;
  }
  return error(EtcdError::key_not_found);
}

absl::Status check_txn_fields(const pb::TxnRequest& request, int max_ops) {
  const int ops = std::max({request.compare_size(), request.success_size(), request.failure_size()});
  if (ops > max_ops) return error(EtcdError::too_many_ops);
  for (const pb::Compare& compare : request.compare())
    if (compare.key().empty()) return error(EtcdError::empty_key);
  for (const Operations* branch : {&request.success(), &request.failure()})
    for (const pb::RequestOp& operation : *branch) RETURN_IF_ERROR(check_operation(operation, max_ops - ops));
  return absl::OkStatus();
}

using Scans = std::vector<std::pair<std::string_view, std::string_view>>;  // key and range end

// Adds the keys of the puts of all branches.
void collect_puts(const pb::TxnRequest& request, std::vector<std::string_view>& keys) {
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    for (const pb::RequestOp& operation : *branch) {
      if (operation.has_request_put()) keys.emplace_back(operation.request_put().key());
      if (operation.has_request_txn()) collect_puts(operation.request_txn(), keys);
    }
  }
}

// Adds the compares and operations on more than one key, of all branches.
void collect_scans(const pb::TxnRequest& request, Scans& scans) {
  const auto add = [&](const auto& part) {
    if (!part.range_end().empty()) scans.emplace_back(part.key(), part.range_end());
  };
  for (const pb::Compare& compare : request.compare()) add(compare);
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    for (const pb::RequestOp& operation : *branch) {
      if (operation.has_request_range()) add(operation.request_range());
      if (operation.has_request_delete_range()) add(operation.request_delete_range());
      if (operation.has_request_txn()) collect_scans(operation.request_txn(), scans);
    }
  }
}

}  // namespace

absl::Status check_range_request(const RangeView& request) {
  if (request.key.empty()) return error(EtcdError::empty_key);
  if (!pb::RangeRequest::SortOrder_IsValid(request.sort_order) ||
      !pb::RangeRequest::SortTarget_IsValid(request.sort_target))
    return error(EtcdError::invalid_sort_option);
  return absl::OkStatus();
}

absl::Status check_range_stream_request(const RangeView& request) {
  RETURN_IF_ERROR(check_range_request(request));
  if (!request.has_default_order()) return error(EtcdError::range_stream_custom_sort);
  if (request.has_revision_filters()) return error(EtcdError::range_stream_revision_filters);
  return absl::OkStatus();
}

absl::Status check_put_request(const PutView& request) {
  if (request.key.empty()) return error(EtcdError::empty_key);
  if (request.ignore_value && !request.value.empty()) return error(EtcdError::value_provided);
  if (request.ignore_lease && request.lease) return error(EtcdError::lease_provided);
  return absl::OkStatus();
}

absl::Status check_delete_request(const pb::DeleteRangeRequest& request) {
  return request.key().empty() ? error(EtcdError::empty_key) : absl::OkStatus();
}

uint64_t weigh_value_copies(const pb::TxnRequest& request, absl::FunctionRef<uint64_t(std::string_view)> weight) {
  uint64_t most = 0;
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    uint64_t sum = 0;
    for (const pb::RequestOp& operation : *branch) {
      if (operation.has_request_txn()) sum += weigh_value_copies(operation.request_txn(), weight);
      if (operation.request_put().ignore_value()) sum += weight(operation.request_put().key());
    }
    most = std::max(most, sum);
  }
  return most;
}

std::vector<Overlap> find_overlaps(const pb::TxnRequest& request, int64_t times) {
  Scans scans;
  collect_scans(request, scans);
  if (std::ssize(scans) <= times) return {};
  constexpr std::string_view kNoEnd("\0", 1);
  absl::btree_map<std::string_view, int64_t> edges;  // where the number of ranges changes, and by how much
  for (const auto& [key, end] : scans) {
    if (end != kNoEnd && end <= key) continue;
    ++edges[key];
    if (end != kNoEnd) --edges[end];
  }
  std::vector<Overlap> overlaps;
  int64_t surplus = -times;
  for (auto edge = edges.begin(); edge != edges.end();) {
    const auto [key, change] = *edge++;
    surplus += change;
    if (surplus > 0)
      overlaps.push_back({key, edge != edges.end() ? edge->first : kNoEnd, static_cast<uint64_t>(surplus)});
  }
  std::vector<std::string_view> new_keys;
  collect_puts(request, new_keys);
  for (const std::string_view key : new_keys) {
    const auto after = std::ranges::upper_bound(overlaps, key, {}, &Overlap::key);
    if (after != overlaps.begin() && (after[-1].end == kNoEnd || key < after[-1].end)) ++after[-1].puts;
  }
  return overlaps;
}

absl::Status check_txn_request(const pb::TxnRequest& request, int max_ops) {
  RETURN_IF_ERROR(check_txn_fields(request, max_ops));
  if (std::optional<std::string_view> from; reuses_deleted_key(request, from)) return error(EtcdError::duplicate_key);
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    Writes writes;
    if (!collect(*branch, writes)) return error(EtcdError::duplicate_key);
  }
  return absl::OkStatus();
}

namespace {

namespace pb = etcdserverpb;

absl::Status check_operation(const auth::Permissions& permissions, const FirstLeaseKey& first_key,
                             const auth::Caller& caller, const pb::RequestOp& operation, Release rules) {
  switch (operation.request_case()) {
    case pb::RequestOp::kRequestRange:
      return permissions.may_range(caller, operation.request_range().key(), operation.request_range().range_end());
    case pb::RequestOp::kRequestPut:
      if (!has(rules, Rule::txn_put_options_need_permissions))
        return permissions.may_put(caller, operation.request_put().key());
      return check_put(permissions, first_key, caller, view_of(operation.request_put()));
    case pb::RequestOp::kRequestDeleteRange: {
      // Not in the order of check_delete(): clients can see which error comes first.
      const pb::DeleteRangeRequest& request = operation.request_delete_range();
      if (request.prev_kv()) RETURN_IF_ERROR(permissions.may_range(caller, request.key(), request.range_end()));
      return permissions.may_delete(caller, request.key(), request.range_end());
    }
    case pb::RequestOp::kRequestTxn:
      if (!has(rules, Rule::nested_txns_need_permissions)) break;
      return check_txn(permissions, first_key, caller, operation.request_txn(), rules);
    case pb::RequestOp::REQUEST_NOT_SET:
      break;
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status check_put(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const PutView& put) {
  RETURN_IF_ERROR(permissions.may_put(caller, put.key));
  // Attaching a key requires the permission to revoke the lease, that is, to write all its keys.
  if (put.lease) RETURN_IF_ERROR(check_lease_keys(permissions, first_key, caller, put.lease));
  return put.prev_kv ? permissions.may_range(caller, put.key, {}) : absl::OkStatus();
}

absl::Status check_delete(const auth::Permissions& permissions, const auth::Caller& caller,
                          const pb::DeleteRangeRequest& request) {
  RETURN_IF_ERROR(permissions.may_delete(caller, request.key(), request.range_end()));
  return request.prev_kv() ? permissions.may_range(caller, request.key(), request.range_end()) : absl::OkStatus();
}

absl::Status check_txn(const auth::Permissions& permissions, const FirstLeaseKey& first_key, const auth::Caller& caller,
                       const pb::TxnRequest& txn, Release rules) {
  for (const pb::Compare& compare : txn.compare())
    RETURN_IF_ERROR(permissions.may_range(caller, compare.key(), compare.range_end()));
  for (const auto* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch)
      RETURN_IF_ERROR(check_operation(permissions, first_key, caller, operation, rules));
  return absl::OkStatus();
}

absl::Status check_lease_keys(const auth::Permissions& permissions, const FirstLeaseKey& first_key,
                              const auth::Caller& caller, LeaseId lease, auth::Access access) {
  if (permissions.require_admin(caller).ok()) return absl::OkStatus();
  std::string from;
  while (const std::optional<std::string> key = first_key(lease, from)) {
    absl::Status status =
        access == auth::Access::write ? permissions.may_put(caller, *key) : permissions.may_range(caller, *key, {});
    if (!status.ok()) return status;
    from = permissions.permitted_until(access, caller, *key);
    if (from.empty()) break;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::api
