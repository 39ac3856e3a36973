// RangeCache keeps recent Range responses for serializable reads, and evicts the least recently used (PRX-05).
//
// A response is only returned for the auth token that it was read with. It expires after a few seconds, because the
// proxy doesn't see writes that reach the cluster another way. Not thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <list>
#include <map>
#include <string>
#include <string_view>
#include <tuple>

#include "base/shared_bytes.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "rpc.pb.h"

namespace holdfast::proxy {

class RangeCache {
 public:
  static constexpr size_t kEntriesMax = 2048;  // as in etcd
  static constexpr size_t kBytesMax = 128 << 20;
  static constexpr size_t kEntryBytesMax = kBytesMax / 16;  // so that one response can't evict all others
  static constexpr env::Duration kAgeMax = std::chrono::seconds(5);

  // With less than 4 GiB of `memory_bytes`, the cache is smaller than kBytesMax.
  RangeCache(const env::Clock& clock, env::Metrics& metrics, uint64_t memory_bytes = UINT64_MAX);

  // Returns the encoded response, or nil.
  SharedBytes find(const std::string& token, const etcdserverpb::RangeRequest& request);

  // Counts the calls of clear(). Read it before sending a Range request, and pass the value to add().
  uint64_t generation() const { return generation_; }
  // Caches `response`, whose header has `revision`. Drops it instead if it exceeds kEntryBytesMax or may be stale: if
  // clear() was called since `generation` was read, or if invalidate() or clear() was given a later revision.
  void add(const std::string& token, const etcdserverpb::RangeRequest& request, uint64_t generation, int64_t revision,
           SharedBytes response);

  // Removes the responses that overlap the keys which a write changed at `revision`. `key` and `range_end` are as in a
  // RangeRequest.
  void invalidate(std::string_view key, std::string_view range_end, int64_t revision);
  // Removes all responses. Those from before `revision` won't be added any more.
  void clear(int64_t revision = 0);

 private:
  // Whether it is a range, the first key, the token, the encoded request. Single keys come first and are in order.
  using Key = std::tuple<bool, std::string, std::string, std::string>;
  struct Entry {
    std::string range_end;
    SharedBytes response;
    env::Instant expires;
    size_t bytes;
    std::list<const Key*>::iterator use;
  };
  using Entries = std::map<Key, Entry>;

  static Key key_of(const std::string& token, etcdserverpb::RangeRequest request);
  Entries::iterator erase(Entries::iterator entry);

  const env::Clock& clock_;
  const size_t bytes_max_;
  env::Gauge& hits_;
  env::Gauge& misses_;
  env::Gauge& keys_;
  Entries entries_;
  std::list<const Key*> uses_;  // least recent first
  size_t bytes_ = 0;
  uint64_t generation_ = 0;
  int64_t written_ = 0;  // the revision of the newest write
};

}  // namespace holdfast::proxy
