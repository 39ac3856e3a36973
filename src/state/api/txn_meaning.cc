#include "api/txn_meaning.h"

#include <algorithm>
#include <compare>
#include <deque>
#include <string_view>

#include "absl/container/btree_map.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::api {

namespace {

namespace pb = etcdserverpb;

// etcd takes an unknown result for true, and an operand of another target for zero.
absl::Status check_operand(const pb::Compare& compare) {
  if (!pb::Compare::CompareResult_IsValid(compare.result()) || !pb::Compare::CompareTarget_IsValid(compare.target()))
    return invalid_argument("holdfast: a compare has an unknown target or result");
  const auto is_dropped = [&](bool is_set, pb::Compare::CompareTarget target) {
    return is_set && compare.target() != target;
  };
  if (is_dropped(compare.version() != 0, pb::Compare::VERSION) ||
      is_dropped(compare.create_revision() != 0, pb::Compare::CREATE) ||
      is_dropped(compare.mod_revision() != 0, pb::Compare::MOD) ||
      is_dropped(!compare.value().empty(), pb::Compare::VALUE) || is_dropped(compare.lease() != 0, pb::Compare::LEASE))
    return invalid_argument("holdfast: the operand of a compare doesn't belong to its target, which is " +
                            pb::Compare::CompareTarget_Name(compare.target()));
  return absl::OkStatus();
}

absl::Status check_operands(const pb::TxnRequest& txn) {
  for (const pb::Compare& compare : txn.compare()) RETURN_IF_ERROR(check_operand(compare));
  for (const auto* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch)
      if (operation.has_request_txn()) RETURN_IF_ERROR(check_operands(operation.request_txn()));
  return absl::OkStatus();
}

// Where a key's value or number may lie, relative to the operand of a compare.
enum Side : uint8_t { kBelow = 1, kAt = 2, kAbove = 4 };

int accepted_sides(const pb::Compare& compare) {
  if (compare.result() == pb::Compare::EQUAL) return kAt;
  if (compare.result() == pb::Compare::NOT_EQUAL) return kBelow | kAbove;
  return compare.result() == pb::Compare::LESS ? kBelow : kAbove;
}

auto subject_of(const pb::Compare& compare) {
  return std::tuple(compare.target(), std::string_view(compare.key()), std::string_view(compare.range_end()));
}

// At most one of its fields is set.
auto operand_of(const pb::Compare& compare) {
  return std::pair(compare.version() | compare.create_revision() | compare.mod_revision() | compare.lease(),
                   std::string_view(compare.value()));
}

bool is_same_compare(const pb::Compare& a, const pb::Compare& b) {
  return a.result() == b.result() && subject_of(a) == subject_of(b) && operand_of(a) == operand_of(b);
}

bool contradict(const pb::Compare& a, const pb::Compare& b) {
  if (subject_of(a) != subject_of(b)) return false;
  const auto order = operand_of(a) <=> operand_of(b);
  if (std::is_eq(order)) return (accepted_sides(a) & accepted_sides(b)) == 0;
  const auto [lower, upper] = std::is_lt(order) ? std::pair(&a, &b) : std::pair(&b, &a);
  return (accepted_sides(*lower) & kAbove) == 0 && (accepted_sides(*upper) & kBelow) == 0;
}

// Walks through the operations in the order of their execution.
class PutOrder {
 public:
  absl::Status walk(const pb::TxnRequest& txn) { return walk(txn, nullptr); }

 private:
  struct Branch {
    const pb::TxnRequest* txn;
    bool succeeded;
    const Branch* outer;
  };

  absl::Status walk(const pb::TxnRequest& txn, const Branch* outer) {
    for (const bool succeeded : {true, false}) {
      const Branch& branch = branches_.emplace_back(&txn, succeeded, outer);
      for (const pb::RequestOp& operation : succeeded ? txn.success() : txn.failure()) {
        if (operation.has_request_put()) puts_.emplace(operation.request_put().key(), &branch);
        if (operation.has_request_delete_range()) RETURN_IF_ERROR(check(operation.request_delete_range(), branch));
        if (operation.has_request_txn()) RETURN_IF_ERROR(walk(operation.request_txn(), &branch));
      }
    }
    return absl::OkStatus();
  }

  absl::Status check(const pb::DeleteRangeRequest& range, const Branch& branch) {
    const std::string_view end = range.range_end();
    for (auto put = puts_.lower_bound(range.key()); put != puts_.end(); ++put) {
      if (end.empty() ? put->first != range.key() : end != std::string_view("\0", 1) && put->first >= end) break;
      if (!exclude_each_other(*put->second, branch))
        return error(steps_left_ < 0 ? EtcdError::too_many_ops : EtcdError::duplicate_key);
    }
    return absl::OkStatus();
  }

  // All compares see the state before the outermost transaction (TXN-09).
  bool exclude_each_other(const Branch& first, const Branch& second) {
    for (const Branch* a = &first; a != nullptr; a = a->outer) {
      for (const Branch* b = &second; b != nullptr; b = b->outer) {
        steps_left_ -= 1 + (a->txn == b->txn ? 0 : int64_t{a->txn->compare_size()} * b->txn->compare_size());
        if (steps_left_ < 0) return false;
        if (a->txn == b->txn ? a->succeeded != b->succeeded : rules_out(*a, *b) || rules_out(*b, *a)) return true;
      }
    }
    return false;
  }

  static bool rules_out(const Branch& taken, const Branch& other) {
    if (!taken.succeeded) return false;
    const auto any_known = [&known = taken.txn->compare()](auto relation) {
      return [&known, relation](const pb::Compare& compare) {
        return std::ranges::any_of(known, [&](const pb::Compare& each) { return relation(each, compare); });
      };
    };
    return other.succeeded ? std::ranges::any_of(other.txn->compare(), any_known(contradict))
                           : std::ranges::all_of(other.txn->compare(), any_known(is_same_compare));
  }

  std::deque<Branch> branches_;
  absl::btree_multimap<std::string_view, const Branch*> puts_;
  int64_t steps_left_ = 1'000'000;
};

// etcd's check covers all other transactions.
bool may_hide_a_delete(const pb::RequestOp& operation) {
  return operation.has_request_txn() || operation.request_delete_range().range_end() == std::string_view("\0", 1);
}

}  // namespace

absl::Status check_txn_meaning(const pb::TxnRequest& request) {
  RETURN_IF_ERROR(check_operands(request));
  if (std::ranges::none_of(request.success(), may_hide_a_delete) &&
      std::ranges::none_of(request.failure(), may_hide_a_delete))
    return absl::OkStatus();
  return PutOrder().walk(request);
}

}  // namespace holdfast::api
