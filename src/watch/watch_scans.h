// WatchScans catches up the watchers of a WatchHub that are behind, by reading past changes from the store. A few scans
// run concurrently, in small slices. One scan serves many watchers, and more join it when it reaches their revisions.
// When a scan has caught up, its watchers become synced. Private to watch/.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>

#include "mvcc/store.h"
#include "watch/watch_fanout.h"
#include "watch/watch_sender.h"
#include "watch/watcher_table.h"

namespace holdfast::watch {

class WatchScans {
 public:
  WatchScans(WatcherTable& table, WatchSender& sender, const WatchHubOptions& options)
      : table_(table), sender_(sender), options_(options) {}

  // Whether a scan that has caught up may add its watchers to the synced (up-to-date) ones. Pass `later` while a
  // WatchFanout is delivering events to the synced watchers.
  enum class Joining : uint8_t { allowed, later };
  // Starts scans for waiting watchers, and runs one slice of each scan. Returns false if no scan is running.
  bool run(mvcc::Store& store, Joining joining);
  // Call this when the WatchFeed has dropped the changes after WatcherTable::position(), up to `to`. The synced
  // watchers fall behind, and get those changes from a scan.
  void take_over_synced(Revision to);
  // True while a scan has read up to WatcherTable::position(), but its WatchFanout is still delivering the events. The
  // hub must hold back new events meanwhile, or the scan might never catch up.
  bool is_finishing() const;
  // Ends all scans. There must be no watchers.
  void clear() {
    scan_next_ = {};
    fanouts_ = {};
  }

 private:
  std::optional<uint8_t> free_group() const;
  bool start_scan();
  bool run_slice(uint8_t group, mvcc::Store& store);
  void finish_scan(uint8_t group);
  void cancel_compacted(uint8_t group, Revision compacted);

  WatcherTable& table_;
  WatchSender& sender_;
  const WatchHubOptions& options_;
  std::array<int64_t, kGroups> scan_next_{};                   // each scan's first revision not yet read; 0: no scan
  std::array<std::unique_ptr<WatchFanout>, kGroups> fanouts_;  // null for most groups
};

}  // namespace holdfast::watch
