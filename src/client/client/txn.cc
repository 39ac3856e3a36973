#include "client/txn.h"

#include "client/key_prefix.h"
#include "client/requests.h"

namespace holdfast::client {

template <>
pb::Compare Property<int64_t>::compare(pb::Compare::CompareResult result, const int64_t& value) const {
  pb::Compare compare;
  compare.set_result(result);
  compare.set_target(target_);
  compare.set_key(key_);
  compare.set_range_end(range_end_);
  switch (target_) {
    case pb::Compare::VERSION:
      compare.set_version(value);
      break;
    case pb::Compare::CREATE:
      compare.set_create_revision(value);
      break;
    case pb::Compare::MOD:
      compare.set_mod_revision(value);
      break;
    default:
      compare.set_lease(value);
  }
  return compare;
}

template <>
pb::Compare Property<std::string>::compare(pb::Compare::CompareResult result, const std::string& value) const {
  pb::Compare compare;
  compare.set_result(result);
  compare.set_target(target_);
  compare.set_key(key_);
  compare.set_range_end(range_end_);
  compare.set_value(value);
  return compare;
}

Property<int64_t> version_of(std::string key) { return {pb::Compare::VERSION, std::move(key)}; }
Property<int64_t> create_revision_of(std::string key) { return {pb::Compare::CREATE, std::move(key)}; }
Property<int64_t> mod_revision_of(std::string key) { return {pb::Compare::MOD, std::move(key)}; }
Property<int64_t> lease_of(std::string key) { return {pb::Compare::LEASE, std::move(key)}; }
Property<std::string> value_of(std::string key) { return {pb::Compare::VALUE, std::move(key)}; }

namespace op {

pb::RequestOp put(const std::string& key, const std::string& value, int64_t lease) {
  pb::RequestOp operation;
  *operation.mutable_request_put() = put_request(key, value, {.lease = lease});
  return operation;
}

pb::RequestOp get(const std::string& key) { return get(get_request(key)); }
pb::RequestOp get_prefix(const std::string& prefix) { return get(get_prefix_request(prefix)); }

pb::RequestOp get(pb::RangeRequest request) {
  pb::RequestOp operation;
  *operation.mutable_request_range() = std::move(request);
  return operation;
}

pb::RequestOp erase(const std::string& key) {
  pb::RequestOp operation;
  *operation.mutable_request_delete_range() = erase_request(key);
  return operation;
}

pb::RequestOp erase_prefix(const std::string& prefix) {
  pb::RequestOp operation;
  *operation.mutable_request_delete_range() = erase_prefix_request(prefix);
  return operation;
}

pb::RequestOp txn(const Txn& txn) {
  pb::RequestOp operation;
  *operation.mutable_request_txn() = txn.request();
  return operation;
}

}  // namespace op

pb::WatchCreateRequest watch_prefix(const std::string& prefix, int64_t start_revision) {
  return watch_prefix_request(prefix, {.start_revision = start_revision});
}

pb::RangeRequest uncached_get(const std::string& key) {
  pb::RangeRequest request;
  request.set_key(key);
  if (!key.empty()) request.set_range_end(key + '\0');  // a single zero would mean all keys
  return request;
}

pb::RangeRequest first_created(const std::string& prefix) {
  pb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(prefix_end(prefix));
  request.set_sort_target(pb::RangeRequest::CREATE);
  request.set_sort_order(pb::RangeRequest::ASCEND);
  request.set_limit(1);
  return request;
}

KeyRanges written_ranges(const pb::RequestOp& operation) {
  KeyRanges ranges;
  if (operation.has_request_put()) ranges.emplace(operation.request_put().key(), "");
  if (operation.has_request_delete_range())
    ranges.emplace(operation.request_delete_range().key(), operation.request_delete_range().range_end());
  for (const pb::RequestOp& nested : operation.request_txn().success()) ranges.merge(written_ranges(nested));
  for (const pb::RequestOp& nested : operation.request_txn().failure()) ranges.merge(written_ranges(nested));
  return ranges;
}

}  // namespace holdfast::client
