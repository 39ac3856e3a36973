// WatchSender matches events against a group of watchers, and encodes and sends the responses of one WatchHub. It
// counts the matches and bytes in each turn of the event loop, so that the hub can yield to other tasks in time. A
// response of megabytes is first measured, in several turns, and then encoded while the client reads it. Private to
// watch/.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/btree_map.h"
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
    std::function<void()> wake;  // asks the hub to call continue_large_response() in a later turn
  };
  explicit WatchSender(Parts parts);
  ~WatchSender();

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
  // Records a Hit for each watcher in `matcher` that wants the event with index `event`. Returns false if no watcher
  // wants it. Matches beyond the first `free_matches` count against the turn's limit. Once that limit is exceeded, it
  // records nothing more and returns true.
  bool collect(const WatchMatcher& matcher, std::string_view key, bool deleted, Revision revision, uint32_t event,
               int64_t free_matches = 0);
  // If true, the hits are incomplete, and the events need a WatchFanout.
  bool has_too_many_matches() const { return matches_left_ < 0; }

  // --- responses ---
  // Sends the hits, which are among `count` events from `first` on. A watcher gets all its events in one response. If
  // its stream's outbox is full, it gets none of them now and is parked: it reads them from the store when the outbox
  // has drained.
  void notify_hits(const WatchEvents& events, size_t first, size_t count, WatchResponses::Header header);
  // Sends one watcher the events whose indices are in `list`. Returns false if its stream's outbox is full.
  [[nodiscard]] bool tell(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses);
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

  // --- large responses ---
  // Finds the watchers whose hits add up to at least Thresholds::watch_slice_bytes, and whose sinks accept streamed
  // responses. Returns the first hit of each.
  std::vector<Hit> find_large_responses(const WatchEvents& events);
  // Starts a LargeWatchResponse with the watcher's events in revisions [from, to]. The watcher must have received
  // everything before `from`, and gets no other events meanwhile. If its stream is busy, it is parked instead; if
  // `from` was compacted, it is cancelled.
  void start_large_response(uint32_t watcher, Revision from, Revision to);
  bool has_large_responses() const { return !large_.empty(); }
  // Spends one turn computing the size of a pending large response, and sends the response once its size is known.
  // Requires has_large_responses().
  void continue_large_response();
  // Discards the watcher's pending large response, if any. Must be called before a watcher is removed.
  void drop_large_response(uint32_t watcher);

 private:
  absl::StatusOr<std::string> find_pair(std::string_view key, Revision at);
  void end_measuring(WatchStream& stream);

  WatcherTable& table_;
  const WatchFeed& feed_;
  const env::Executor& executor_;
  WatchMetrics& metrics_;
  const WatchHubOptions& options_;
  const std::function<void()> wake_;
  std::vector<Hit> hits_;
  std::vector<uint32_t> list_;
  int64_t matches_left_ = 0;
  size_t turn_bytes_ = 0;
  size_t events_sent_ = 0;
  absl::btree_map<uint32_t, std::unique_ptr<LargeWatchResponse>> large_;  // being measured, by watcher
  uint32_t large_turn_ = 0;                                               // the watcher that had the last turn
};

}  // namespace holdfast::watch
