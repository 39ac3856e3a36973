#include "proxy/range_cache.h"

#include <algorithm>
#include <utility>

#include "base/thresholds.h"
#include "client/encoding.h"

namespace holdfast::proxy {

namespace {

// True if `key` is in the range or before it.
bool is_not_after(std::string_view key, std::string_view first, std::string_view range_end) {
  if (range_end.empty()) return key <= first;
  return range_end == std::string_view("\0", 1) || key < range_end;
}

}  // namespace

RangeCache::RangeCache(const env::Clock& clock, env::Metrics& metrics, uint64_t memory_bytes)
    : clock_(clock),
      bytes_max_(scale_to_memory(kBytesMax, memory_bytes, 2 * kEntryBytesMax)),
      hits_(metrics.gauge("etcd_grpc_proxy_cache_hits_total", "Serializable reads that the cache answered.")),
      misses_(metrics.gauge("etcd_grpc_proxy_cache_misses_total", "Serializable reads that went to the cluster.")),
      keys_(metrics.gauge("etcd_grpc_proxy_cache_keys_total", "Responses in the cache.")) {}

RangeCache::Key RangeCache::key_of(const std::string& token, etcdserverpb::RangeRequest request) {
  request.clear_serializable();
  std::string key = std::exchange(*request.mutable_key(), {});
  return {!request.range_end().empty(), std::move(key), token, client::serialize_small(request)};
}

SharedBytes RangeCache::find(const std::string& token, const etcdserverpb::RangeRequest& request) {
  const auto found = entries_.find(key_of(token, request));
  if (found == entries_.end() || found->second.expires <= clock_.now()) {
    misses_.add(1);
    return {};
  }
  hits_.add(1);
  uses_.splice(uses_.end(), uses_, found->second.use);
  return found->second.response;
}

void RangeCache::add(const std::string& token, const etcdserverpb::RangeRequest& request, uint64_t generation,
                     int64_t revision, SharedBytes response) {
  Key key = key_of(token, request);
  if (const auto previous = entries_.find(key); previous != entries_.end()) erase(previous);
  const size_t bytes = token.size() + request.ByteSizeLong() + request.range_end().size() + response.size();
  if (generation != generation_ || revision < written_ || bytes > kEntryBytesMax) return;
  while (entries_.size() >= kEntriesMax || bytes_ + bytes > bytes_max_) erase(entries_.find(*uses_.front()));
  Entry entry{request.range_end(), std::move(response), clock_.now() + kAgeMax, bytes, {}};
  const auto added = entries_.emplace(std::move(key), std::move(entry)).first;
  added->second.use = uses_.insert(uses_.end(), &added->first);
  bytes_ += bytes;
  keys_.add(1);
}

void RangeCache::invalidate(std::string_view key, std::string_view range_end, int64_t revision) {
  written_ = std::max(written_, revision);
  const auto ranges = entries_.lower_bound({true, "", "", ""});
  const auto first_key = [](Entries::iterator entry) -> std::string_view { return std::get<1>(entry->first); };
  auto entry = entries_.lower_bound({false, std::string(key), "", ""});
  while (entry != ranges && is_not_after(first_key(entry), key, range_end)) entry = erase(entry);
  for (entry = ranges; entry != entries_.end() && is_not_after(first_key(entry), key, range_end);)
    entry = is_not_after(key, first_key(entry), entry->second.range_end) ? erase(entry) : std::next(entry);
}

void RangeCache::clear(int64_t revision) {
  written_ = std::max(written_, revision);
  ++generation_;
  while (!entries_.empty()) erase(entries_.begin());
}

RangeCache::Entries::iterator RangeCache::erase(Entries::iterator entry) {
  bytes_ -= entry->second.bytes;
  uses_.erase(entry->second.use);
  keys_.add(-1);
  return entries_.erase(entry);
}

}  // namespace holdfast::proxy
