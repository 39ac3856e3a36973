#include "watch/watch_fanout.h"

#include <algorithm>

#include "base/coverage_probe.h"
#include "mvcc/change_plan.h"

namespace holdfast::watch {

struct WatchFanout::IndexedEvents {
  IndexedEvents(const WatchFanout& fanout, std::shared_ptr<const WatchEvents> all, size_t first, size_t count)
      : events(std::move(all)),
        by_key(*events, first, count),
        header(
            [&fanout](std::string& out, std::span<const uint32_t>) { fanout.options_.append_header(out, fanout.to_); }),
        responses(*events, first, count, header, fanout.sender_.pair_finder(), fanout.options_.thresholds) {}

  const std::shared_ptr<const WatchEvents> events;  // shared with other hubs
  const EventsByKey by_key;
  const std::function<void(std::string&, std::span<const uint32_t>)> header;
  WatchResponses responses;
};

WatchFanout::WatchFanout(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options, Revision from,
                         Revision to)
    : table_(table), sender_(sender), options_(options), from_(from), to_(to) {}

WatchFanout::WatchFanout(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options,
                         std::shared_ptr<const WatchEvents> events, size_t first, size_t count)
    : WatchFanout(table, sender, options, events->revision_of(first), events->revision_of(first + count - 1)) {
  batch_ = std::make_unique<IndexedEvents>(*this, std::move(events), first, count);
}

WatchFanout::~WatchFanout() = default;

bool WatchFanout::serve_some(mvcc::Store& store) {
  constexpr size_t kLookupCost = 8;  // in matches
  const Thresholds& limits = options_.thresholds;
  const mvcc::ReadTxn txn = store.read_retained();
  sender_.reset_turn_bytes();
  for (size_t cost = 0; next_watcher_ < table_.slots(); ++next_watcher_, ++cost) {
    if (cost >= limits.watch_turn_matches || sender_.turn_bytes() >= limits.watch_turn_bytes) return false;
    const WatcherSlot& w = table_[next_watcher_];
    const Revision from = std::max(from_, Revision(w.min_revision));
    if (w.group != kSynced || from > to_) continue;
    cost += kLookupCost;
    if (batch_ != nullptr)
      cost += serve(next_watcher_, from);
    else if (const auto [key, end] = table_.range_of(w);
             from < txn.compacted_revision() || mvcc::may_have_changes(store.index(), std::string(key), end, from, to_))
      table_.continue_at(next_watcher_, from);
  }
  return true;
}

// Returns the number of events that it has looked at.
size_t WatchFanout::serve(uint32_t watcher, Revision from) {
  const WatcherSlot& w = table_[watcher];
  const auto [key, end] = table_.range_of(w);
  std::span<const uint32_t> puts, deletes;
  if ((w.flags & kNoPut) == 0) puts = batch_->by_key.puts(key, end);
  if ((w.flags & kNoDelete) == 0) deletes = batch_->by_key.deletes(key, end);
  if (puts.empty() && deletes.empty()) return 0;
  if (!table_.takes_new_events(table_.stream_of(w))) {
    coverage_probe<"watch.fanout_to_busy_stream">();
    table_.continue_at(watcher, from);
    return 0;
  }
  list_.assign(puts.begin(), puts.end());
  list_.insert(list_.end(), deletes.begin(), deletes.end());
  std::erase_if(list_, [&](uint32_t event) { return batch_->events->revision_of(event) < from; });
  if (!std::ranges::is_sorted(list_)) std::ranges::sort(list_);
  if (!list_.empty()) sender_.offer(watcher, list_, batch_->responses);
  return puts.size() + deletes.size();
}

}  // namespace holdfast::watch
