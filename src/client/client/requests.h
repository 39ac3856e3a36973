// Builds the requests that read, write, delete and watch keys. Client's methods take the same parameters, so only
// coroutines, transactions and caches need these functions:
//
//   const auto first = client.commit(Txn().then(op::get(get_prefix_request("jobs/", {.limit = 1}))));
#pragma once

#include <cstdint>
#include <string>

#include "rpc.pb.h"

namespace holdfast::client {

namespace pb = etcdserverpb;

struct PutParameters {
  int64_t lease = 0;     // the key is deleted when this lease ends; 0: none
  bool prev_kv = false;  // the response has the previous key and value
};

struct GetParameters {
  int64_t limit = 0;     // the response has at most this many keys, and more() says if there are others; 0: no limit
  int64_t revision = 0;  // reads the keys as they were at this revision; 0: the current one
  // Continues a prefix or range after this key, the last of the previous page. The keys must be sorted by KEY.
  std::string after{};
  pb::RangeRequest::SortTarget sort_by = pb::RangeRequest::KEY;  // or VERSION, CREATE, MOD or VALUE
  bool descending = false;
  bool keys_only = false;
  bool count_only = false;
  bool serializable = false;  // the member responds without contacting the others, so the result may be stale
};

struct EraseParameters {
  bool prev_kv = false;  // the response has the deleted keys and values
};

struct WatchParameters {
  int64_t start_revision = 0;    // of the first event; 0: the next one
  bool prev_kv = false;          // each event has the previous key and value
  bool progress_notify = false;  // an idle watch periodically gets a response with the current revision
};

// An empty prefix means all keys.
[[nodiscard]] pb::PutRequest put_request(const std::string& key, const std::string& value,
                                         const PutParameters& put = {});
[[nodiscard]] pb::RangeRequest get_request(const std::string& key, const GetParameters& get = {});
[[nodiscard]] pb::RangeRequest get_prefix_request(const std::string& prefix, const GetParameters& get = {});
// The keys from `first` up to, but not including, `end`. An empty bound is open.
[[nodiscard]] pb::RangeRequest get_range_request(const std::string& first, const std::string& end,
                                                 const GetParameters& get = {});
[[nodiscard]] pb::DeleteRangeRequest erase_request(const std::string& key, const EraseParameters& erase = {});
[[nodiscard]] pb::DeleteRangeRequest erase_prefix_request(const std::string& prefix, const EraseParameters& erase = {});
[[nodiscard]] pb::WatchCreateRequest watch_request(const std::string& key, const WatchParameters& watch = {});
[[nodiscard]] pb::WatchCreateRequest watch_prefix_request(const std::string& prefix, const WatchParameters& watch = {});

}  // namespace holdfast::client
