// WatcherTable stores the watchers and streams of one WatchHub, and identifies them by their indices. Private to
// watch/.
//
// Each active watcher is in one group. The synced group is up to date, and gets new events as they happen. A scan's
// group catches up by reading past changes from the store (WatchScans). The idle group isn't matched against events:
// its watchers wait for a scan, are parked (paused until their client has read the pending responses), or wait for a
// LargeWatchResponse.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"
#include "env/executor.h"
#include "watch/watch_matcher.h"
#include "watch/watch_sink.h"

namespace holdfast::watch {

// The groups: one for the synced watchers, one for each scan, and one for the idle watchers.
inline constexpr uint8_t kIdle = kWatchScansMax + 1;
inline constexpr uint8_t kGroups = kWatchScansMax + 2;
inline constexpr uint8_t kNoGroup = kGroups;

enum WatcherFlag : uint16_t {
  kPrevKv = 1,
  kFragment = 2,
  kProgressNotify = 4,
  kProgressDue = 8,  // it has had no events since the last progress interval ended
  kNoPut = 16,
  kNoDelete = 32,
  kStartsAt = 64,    // the request had a start revision
  kCompacted = 128,  // the hub cancelled it after a compaction; its id stays taken until the client cancels it
  kWaiting = 256,    // it waits for a scan
};

// 32 bytes each, because there may be millions.
struct WatcherSlot {
  int64_t id = 0;
  // The watcher gets no events below this revision. In a scan or synced, it has also received everything before the
  // scan's next revision or up to the table's position.
  int64_t min_revision = 0;
  uint32_t stream = 0;
  WatchMatcher::Place place;
  uint8_t group = kNoGroup;
  uint16_t flags = 0;
};

// The state of one watch stream: its watchers and its progress timer. Users of the hub may only call memory_bytes().
struct WatchStream {
  // Orders watchers by their ids, which are stored in the table.
  struct ById {
    using is_transparent = void;
    const std::deque<WatcherSlot>* watchers;
    int64_t id(int64_t given) const { return given; }
    int64_t id(uint32_t watcher) const { return (*watchers)[watcher].id; }
    template <class A, class B>
    bool operator()(A a, B b) const {
      return id(a) < id(b);
    }
  };

  WatchStream(WatchSink& s, const std::deque<WatcherSlot>& watchers, env::Duration interval)
      : sink(s), by_id(ById{&watchers}), progress_interval(interval) {}

  // An estimate for all watchers of the stream.
  size_t memory_bytes() const { return by_id.size() * kWatcherBytes + key_bytes; }

  static constexpr size_t kWatcherBytes = 128;
  WatchSink& sink;
  size_t key_bytes = 0;  // of the watched keys and range ends
  uint32_t index = 0;    // in the table
  absl::btree_set<uint32_t, ById> by_id;
  int64_t next_id = 0;
  // Number of this stream's watchers in each group.
  std::array<uint32_t, kGroups> in_group{};
  uint32_t compacted = 0;  // number of watchers with kCompacted
  // Watchers whose start revision lies ahead, or did at the last progress request.
  absl::btree_set<uint32_t> starting_later;
  // Watchers that wait for the outbox to drain, by min_revision.
  absl::btree_set<std::pair<int64_t, uint32_t>> parked;
  bool in_drained = false;  // the stream is queued for WatcherTable::unpark_some()
  bool measuring = false;   // one of its watchers has a large response that is being measured

  // Time of the next progress notification. The timer runs only while a watcher wants notifications.
  env::Instant next_tick{};
  env::TimerId progress_timer = 0;
  const env::Duration progress_interval;
  uint32_t progress_watchers = 0;
  // Revision of a client's progress request, which gets its response once the table's position has reached it; 0: no
  // request.
  int64_t progress_at = 0;
};

class WatcherTable {
 public:
  // `wake` is called when parked watchers may continue; unpark_some() must follow. `thresholds` must outlive the table.
  WatcherTable(const Thresholds& thresholds, std::function<void()> wake)
      : thresholds_(thresholds), wake_(std::move(wake)) {}

  // --- streams ---
  WatchStream& add_stream(WatchSink& sink, env::Duration progress_interval);
  void remove_stream(WatchStream& stream);  // it must have no watchers
  WatchStream& stream(uint32_t index) { return *streams_[index]; }
  WatchStream& stream_of(const WatcherSlot& w) { return *streams_[w.stream]; }
  bool is_full(const WatchStream& stream) const {
    const size_t waiting = stream.sink.waiting_bytes();
    return waiting >= thresholds_.watch_outbox_bytes || (waiting != 0 && stream.sink.is_short_of_memory());
  }
  // True if a response with events may be sent now. Like is_full(), this can change between two calls, because it
  // depends on the memory of other threads.
  bool takes_events(const WatchStream& stream, const WatcherSlot& w) const {
    return !is_full(stream) || (w.group == synced() && stream.sink.has_spare_space());
  }
  // Full, or about to get a large response.
  bool is_busy(const WatchStream& stream) const { return stream.measuring || is_full(stream); }
  // Queues the stream for unpark_some() and calls `wake`, if the stream has parked watchers and is no longer busy.
  void on_drained(WatchStream& stream);

  // --- watchers ---
  // Adds a watcher that gets events from `min_revision` on. It is synced if that is after position(); otherwise it
  // waits for a scan.
  uint32_t add(WatchStream& stream, const WatchOptions& watch, int64_t id, int64_t min_revision);
  void remove(uint32_t watcher);
  // The watcher leaves its group, but its id stays taken.
  void mark_compacted(uint32_t watcher);
  WatcherSlot& operator[](uint32_t watcher) { return watchers_[watcher]; }
  const WatcherSlot& operator[](uint32_t watcher) const { return watchers_[watcher]; }
  WatchMatcher::Range range_of(const WatcherSlot& w) const { return groups_[w.group].range_at(w.place); }
  size_t slots() const { return watchers_.size(); }  // all indices are below this
  size_t size() const { return watcher_count_; }
  size_t behind() const { return watcher_count_ - compacted_count_ - groups_[synced_].size(); }
  // Visits all watchers that have a group, or a sample if there are more than `limit`. `weight` is the number of
  // watchers that one stands for.
  void sample(size_t limit, absl::FunctionRef<void(const WatcherSlot&, const WatchStream&, size_t weight)> visit) const;

  // --- groups ---
  const WatchMatcher& group(uint8_t group) const { return groups_[group]; }
  // The group of the synced watchers. It changes when a whole group falls behind or catches up.
  uint8_t synced() const { return synced_; }
  void set_synced(uint8_t group) { synced_ = group; }
  // Synced watchers have received all events up to this revision, or are receiving them.
  Revision position() const { return position_; }
  void set_position(Revision position) { position_ = position; }
  void move(uint32_t watcher, uint8_t group);

  // --- idle watchers ---
  // Makes the watcher idle until a scan reaches its min_revision.
  void wait_for_scan(uint32_t watcher);
  // The watchers that wait for a scan, by min_revision.
  const absl::btree_set<std::pair<int64_t, uint32_t>>& waiting() const { return waiting_; }
  // Moves the watchers that wait for a revision in [first, last] to a scan's group. Returns false if some are left for
  // the next turn.
  bool admit(uint8_t group, int64_t first, int64_t last);
  // Makes the watcher idle until its stream has drained. It then continues at revision `resume`.
  void park(uint32_t watcher, Revision resume);
  bool has_drained_streams() const { return !drained_.empty(); }
  // Lets parked watchers of drained streams wait for a scan. The streams take turns.
  void unpark_some();

 private:
  void put_in(uint32_t watcher, uint8_t group, std::string_view key, std::string_view end);
  void take_out(uint32_t watcher);

  const Thresholds& thresholds_;
  const std::function<void()> wake_;
  std::vector<std::unique_ptr<WatchStream>> streams_;
  std::vector<uint32_t> free_streams_;
  std::deque<WatcherSlot> watchers_;  // a deque, because a vector that doubles would waste up to half its memory
  std::vector<uint32_t> free_watchers_;
  size_t watcher_count_ = 0;
  size_t compacted_count_ = 0;
  std::array<WatchMatcher, kGroups> groups_;
  uint8_t synced_ = 0;
  Revision position_;
  absl::btree_set<std::pair<int64_t, uint32_t>> waiting_;
  std::deque<uint32_t> drained_;  // streams whose parked watchers may continue
};

}  // namespace holdfast::watch
