// A WatchFanout delivers a batch of events that matches too many watchers for one turn of the event loop. A list of all
// matches could have billions of entries, so it visits the watchers over several turns, and looks up each one's events
// (docs/decisions/0082).
//
// It serves one WatcherTable group: the synced watchers, or those that catch up in one scan of the store. Until it has
// finished, no watcher may join that group, unless the watcher starts after these events. Private to watch/.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "watch/watch_events.h"
#include "watch/watch_sender.h"
#include "watch/watcher_table.h"

namespace holdfast::watch {

class WatchFanout {
 public:
  // For `count` events from index `first` on. `events` is shared with other hubs.
  WatchFanout(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options,
              std::shared_ptr<const WatchEvents> events, size_t first, size_t count);

  // Sends their events to as many watchers of `group` as fit into one turn. Returns true when all have been served.
  bool serve_some(uint8_t group);
  // `watcher` is an index in the WatcherTable.
  bool has_served(uint32_t watcher) const { return watcher < next_watcher_; }
  Revision first_revision() const { return from_; }

 private:
  size_t serve(uint32_t watcher);

  WatcherTable& table_;
  WatchSender& sender_;
  const WatchHubOptions& options_;
  const std::shared_ptr<const WatchEvents> events_;
  const Revision from_, to_;  // both included
  const EventsByKey by_key_;
  const std::function<void(std::string&, std::span<const uint32_t>)> header_;
  WatchResponses responses_;
  std::vector<uint32_t> list_;
  uint32_t next_watcher_ = 0;
};

}  // namespace holdfast::watch
