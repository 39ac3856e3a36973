// A WatchFanout delivers a batch of events that matches too many watchers for one event loop iteration. A list of all
// matches could have billions of entries, so it visits the watchers over several turns, and looks up each one's events
// (docs/decisions/0082).
//
// It also handles revisions that the feed has dropped: the watchers whose keys may have changed in them fall behind.
//
// Until it has finished, a watcher may become synced only if it continues after these revisions. Private to watch/.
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
  // For the dropped revisions [from, to].
  WatchFanout(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options, Revision from, Revision to);
  ~WatchFanout();

  // Serves as many synced watchers as fit into one turn. Returns true when all have been served.
  bool serve_some(mvcc::Store& store);
  // `watcher` is an index in the WatcherTable.
  bool has_served(uint32_t watcher) const { return watcher < next_watcher_; }
  Revision first_revision() const { return from_; }

 private:
  struct IndexedEvents;
  size_t serve(uint32_t watcher, Revision from);

  WatcherTable& table_;
  WatchSender& sender_;
  const WatchHubOptions& options_;
  const Revision from_, to_;              // both included
  std::unique_ptr<IndexedEvents> batch_;  // null for dropped revisions
  std::vector<uint32_t> list_;
  uint32_t next_watcher_ = 0;
};

}  // namespace holdfast::watch
