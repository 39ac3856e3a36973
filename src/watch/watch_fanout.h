// A WatchFanout sends events that match very many watchers of a group, over several turns of the event loop. A list of
// all matches could have billions of entries, so each watcher looks up its own events instead (docs/decisions/0082). No
// watcher may join the group meanwhile, unless it starts after these events. Private to watch/.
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

  // Serves the group's next watchers for one turn. Returns true after the last.
  bool serve_some(uint8_t group);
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
