#include "watch/watch_fanout.h"

#include <algorithm>

#include "base/coverage_probe.h"

namespace holdfast::watch {

WatchFanout::WatchFanout(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options,
                         std::shared_ptr<const WatchEvents> events, size_t first, size_t count)
    : table_(table),
      sender_(sender),
      options_(options),
      events_(std::move(events)),
      from_(events_->revision_of(first)),
      to_(events_->revision_of(first + count - 1)),
      by_key_(*events_, first, count),
      header_([this](std::string& out, std::span<const uint32_t>) { options_.append_header(out, table_.position()); }),
      responses_(*events_, first, count, header_, sender.pair_finder(), options.thresholds) {}

bool WatchFanout::serve_some(uint8_t group) {
  constexpr size_t kLookupCost = 8;  // in matches
  const Thresholds& limits = options_.thresholds;
  sender_.reset_turn_bytes();
  for (size_t cost = 0; next_watcher_ < table_.slots(); ++next_watcher_, ++cost) {
    if (cost >= limits.watch_turn_matches || sender_.turn_bytes() >= limits.watch_turn_bytes) return false;
    if (table_[next_watcher_].group == group) cost += kLookupCost + serve(next_watcher_);
  }
  return true;
}

// Returns the number of events that it has looked at.
size_t WatchFanout::serve(uint32_t watcher) {
  const WatcherSlot& w = table_[watcher];
  const Revision from = std::max(from_, Revision(w.min_revision));
  if (from > to_) return 0;
  const auto [key, end] = table_.range_of(w);
  std::span<const uint32_t> puts, deletes;
  if ((w.flags & kNoPut) == 0) puts = by_key_.puts(key, end);
  if ((w.flags & kNoDelete) == 0) deletes = by_key_.deletes(key, end);
  if (puts.empty() && deletes.empty()) return 0;
  if (const WatchStream& stream = table_.stream_of(w); stream.measuring || !table_.takes_events(stream, w)) {
    coverage_probe<"watch.fanout_to_busy_stream">();
    table_.park(watcher, from);
    return 0;
  }
  list_.assign(puts.begin(), puts.end());
  list_.insert(list_.end(), deletes.begin(), deletes.end());
  std::erase_if(list_, [&](uint32_t event) { return events_->revision_of(event) < from; });
  if (!std::ranges::is_sorted(list_)) std::ranges::sort(list_);
  if (!list_.empty() && !sender_.tell(watcher, list_, responses_)) table_.park(watcher, from);
  return puts.size() + deletes.size();
}

}  // namespace holdfast::watch
