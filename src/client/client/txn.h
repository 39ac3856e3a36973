// Builds transactions:
//
//   Txn txn;
//   txn.when(version_of("k") == 0).then(op::put("k", "v")).otherwise(op::get("k"));
//   const auto response = client.commit(txn);
//
// This puts "k" if it doesn't exist, and reads it otherwise. Property is the part of a key that a condition compares.
//
// Other functions build requests that watch a prefix or find its oldest key, and list the ranges that an operation may
// change.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <utility>

#include "rpc.pb.h"

namespace holdfast::client {

namespace pb = etcdserverpb;

// A property of a key, to be compared with a number or, for value_of(), with a string.
template <class Value>
class Property {
 public:
  Property(pb::Compare::CompareTarget target, std::string key) : target_(target), key_(std::move(key)) {}
  // The comparison must hold for all keys from `key` up to `range_end`.
  Property&& up_to(std::string range_end) && {
    range_end_ = std::move(range_end);
    return std::move(*this);
  }

  pb::Compare operator==(const Value& value) const { return compare(pb::Compare::EQUAL, value); }
  pb::Compare operator!=(const Value& value) const { return compare(pb::Compare::NOT_EQUAL, value); }
  pb::Compare operator<(const Value& value) const { return compare(pb::Compare::LESS, value); }
  pb::Compare operator>(const Value& value) const { return compare(pb::Compare::GREATER, value); }

 private:
  pb::Compare compare(pb::Compare::CompareResult result, const Value& value) const;

  pb::Compare::CompareTarget target_;
  std::string key_, range_end_;
};

template <>
pb::Compare Property<int64_t>::compare(pb::Compare::CompareResult result, const int64_t& value) const;
template <>
pb::Compare Property<std::string>::compare(pb::Compare::CompareResult result, const std::string& value) const;

// All numbers of a key that doesn't exist are 0.
Property<int64_t> version_of(std::string key);
Property<int64_t> create_revision_of(std::string key);
Property<int64_t> mod_revision_of(std::string key);
Property<int64_t> lease_of(std::string key);
Property<std::string> value_of(std::string key);

class Txn;

// Operations in a transaction.
namespace op {
[[nodiscard]] pb::RequestOp put(const std::string& key, const std::string& value, int64_t lease = 0);
[[nodiscard]] pb::RequestOp get(const std::string& key);
[[nodiscard]] pb::RequestOp get_prefix(const std::string& prefix);
[[nodiscard]] pb::RequestOp get(pb::RangeRequest request);
[[nodiscard]] pb::RequestOp erase(const std::string& key);
[[nodiscard]] pb::RequestOp erase_prefix(const std::string& prefix);
[[nodiscard]] pb::RequestOp txn(const Txn& txn);
}  // namespace op

class Txn {
 public:
  // Without conditions, the operations of then() are executed.
  template <class... Compare>
  Txn& when(Compare&&... conditions) {
    ((*request_.mutable_compare()->Add() = std::forward<Compare>(conditions)), ...);
    return *this;
  }
  template <class... Operation>
  Txn& then(Operation&&... operations) {
    ((*request_.mutable_success()->Add() = std::forward<Operation>(operations)), ...);
    return *this;
  }
  template <class... Operation>
  Txn& otherwise(Operation&&... operations) {
    ((*request_.mutable_failure()->Add() = std::forward<Operation>(operations)), ...);
    return *this;
  }
  [[nodiscard]] const pb::TxnRequest& request() const { return request_; }

 private:
  pb::TxnRequest request_;
};

// Returns a request to watch all keys with the prefix. Revision 0 is the next one.
[[nodiscard]] pb::WatchCreateRequest watch_prefix(const std::string& prefix, int64_t start_revision = 0);
// Returns a request for the key with the lowest create revision among all with the prefix.
[[nodiscard]] pb::RangeRequest first_created(const std::string& prefix);
// Returns a request for one key that bypasses the client's cache (Options::leasing_prefix), so that the response has
// the current revision.
[[nodiscard]] pb::RangeRequest uncached_get(const std::string& key);

// Returns key and range end of everything that the operation may change.
using KeyRanges = std::set<std::pair<std::string, std::string>>;
KeyRanges written_ranges(const pb::RequestOp& operation);

}  // namespace holdfast::client
