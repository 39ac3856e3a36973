// WatchSender matches new events against the synced watchers, and encodes and sends the responses of one WatchHub. It
// counts the matches and bytes in each turn of the event loop, so that the hub can yield to other tasks in time.
// Private to watch/.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "watch/watch_events.h"
#include "watch/watch_feed.h"
#include "watch/watcher_table.h"

namespace holdfast::watch {

class LargeWatchResponse;

class WatchSender {
 public:
  struct Parts {
    WatcherTable& table;
    const WatchFeed& feed;
    const env::Executor& executor;
    WatchMetrics& metrics;
    const WatchHubOptions& options;
  };
  explicit WatchSender(Parts parts);

  // --- matches ---
  // An event that a watcher should get, as indices in the WatcherTable and in the WatchEvents.
  struct Hit {
    uint32_t watcher;
    uint32_t event;
    auto operator<=>(const Hit&) const = default;
  };
  // Starts to count the matches of a turn.
  void reset_matches() { matches_left_ = static_cast<int64_t>(options_.thresholds.watch_turn_matches); }
  void clear_hits() { hits_.clear(); }
  size_t hits() const { return hits_.size(); }
  // Records a Hit for each synced watcher that wants the event, until the turn has too many matches.
  void collect(const WatchEvents& events, uint32_t event);
  // If true, the hits are incomplete, and the events need a WatchFanout.
  bool has_too_many_matches() const { return matches_left_ < 0; }

  // --- responses ---
  // Calls offer() for the watchers of the hits, which are among `count` events from `first` on.
  void notify_hits(const WatchEvents& events, size_t first, size_t count, WatchResponses::Header header);
  // Sends a synced watcher the events whose indices are in `list`. If its stream's outbox is full, or the response is
  // large or needs the disk, the watcher falls behind instead. WatcherTable::position() must include the events.
  void offer(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses);
  // These two send a response whatever the state of the outbox.
  void send(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses, PreviousPairs previous);
  void send(uint32_t watcher, const LargeWatchResponse& response);
  // Returns the function that reads an event's prev_kv from the store.
  WatchResponses::FindPair pair_finder() {
    return [this](std::string_view key, Revision at) { return find_pair(key, at); };
  }
  // Sends a response without events. `fields` follow the header and the id.
  void send_control(WatchStream& stream, Revision revision, int64_t id, std::string_view fields);
  // Cancels a watcher whose next revision was compacted. The response header has revision 0 (WAT-11, TRP-16).
  void cancel_compacted(uint32_t watcher, Revision compacted);
  // Ends the stream of a watcher whose events are corrupt, so that its client continues on another member.
  void end_for_corruption(uint32_t watcher);
  size_t turn_bytes() const { return turn_bytes_; }  // sent since reset_turn_bytes()
  void reset_turn_bytes() { turn_bytes_ = 0; }
  size_t take_events_sent() { return std::exchange(events_sent_, 0); }

 private:
  absl::StatusOr<std::string> find_pair(std::string_view key, Revision at);

  WatcherTable& table_;
  const WatchFeed& feed_;
  const env::Executor& executor_;
  WatchMetrics& metrics_;
  const WatchHubOptions& options_;
  std::vector<Hit> hits_;
  std::vector<uint32_t> list_;
  int64_t matches_left_ = 0;
  size_t turn_bytes_ = 0;
  size_t events_sent_ = 0;
};

}  // namespace holdfast::watch
