#include "client/requests.h"

#include <algorithm>

#include "client/key_prefix.h"

namespace holdfast::client {
namespace {

// In etcd's API, a zero byte is an open bound.
std::string range_bound(const std::string& key) { return key.empty() ? std::string(1, '\0') : key; }

}  // namespace

pb::PutRequest put_request(const std::string& key, const std::string& value, const PutParameters& put) {
  pb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_lease(put.lease);
  request.set_prev_kv(put.prev_kv);
  return request;
}

pb::RangeRequest get_request(const std::string& key, const GetParameters& get) {
  pb::RangeRequest request;
  request.set_key(key);
  request.set_limit(get.limit);
  request.set_revision(get.revision);
  request.set_sort_target(get.sort_by);
  // Without an order, etcd applies the limit before it sorts.
  if (get.descending || get.sort_by != pb::RangeRequest::KEY)
    request.set_sort_order(get.descending ? pb::RangeRequest::DESCEND : pb::RangeRequest::ASCEND);
  request.set_keys_only(get.keys_only);
  request.set_count_only(get.count_only);
  request.set_serializable(get.serializable);
  return request;
}

pb::RangeRequest get_prefix_request(const std::string& prefix, const GetParameters& get) {
  return get_range_request(prefix, prefix_end(prefix), get);
}

pb::RangeRequest get_range_request(const std::string& first, const std::string& end, const GetParameters& get) {
  pb::RangeRequest request = get_request(range_bound(first), get);
  request.set_range_end(range_bound(end));
  if (get.after.empty()) return request;
  if (!get.descending) {
    request.set_key(std::max(request.key(), get.after + '\0'));
  } else if (get.after == range_bound("")) {  // the lowest key, which as an end would be open
    request.set_key(get.after + '\0');
    request.set_range_end(request.key());
  } else if (request.range_end() == range_bound("") || get.after < end) {
    request.set_range_end(get.after);
  }
  return request;
}

pb::DeleteRangeRequest erase_request(const std::string& key, const EraseParameters& erase) {
  pb::DeleteRangeRequest request;
  request.set_key(key);
  request.set_prev_kv(erase.prev_kv);
  return request;
}

pb::DeleteRangeRequest erase_prefix_request(const std::string& prefix, const EraseParameters& erase) {
  pb::DeleteRangeRequest request = erase_request(range_bound(prefix), erase);
  request.set_range_end(prefix_end(prefix));
  return request;
}

pb::WatchCreateRequest watch_request(const std::string& key, const WatchParameters& watch) {
  pb::WatchCreateRequest request;
  request.set_key(key);
  request.set_start_revision(watch.start_revision);
  request.set_prev_kv(watch.prev_kv);
  request.set_progress_notify(watch.progress_notify);
  return request;
}

pb::WatchCreateRequest watch_prefix_request(const std::string& prefix, const WatchParameters& watch) {
  pb::WatchCreateRequest request = watch_request(range_bound(prefix), watch);
  request.set_range_end(prefix_end(prefix));
  return request;
}

}  // namespace holdfast::client
