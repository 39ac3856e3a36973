// WatcherTable stores the watchers and streams of one WatchHub, and identifies them by their indices. Private to
// watch/.
//
// Each active watcher is in one of two groups. The synced ones are up to date, and get new events as they happen. The
// others are behind, and wait in their stream's queue for WatchCatchUp.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"
#include "env/executor.h"
#include "watch/watch_matcher.h"
#include "watch/watch_sink.h"

namespace holdfast::watch {

inline constexpr uint8_t kSynced = 0, kBehind = 1, kNoGroup = 2;

enum WatcherFlag : uint16_t {
  kPrevKv = 1,
  kFragment = 2,
  kProgressNotify = 4,
  kProgressDue = 8,  // it has had no events since the last progress interval ended
  kNoPut = 16,
  kNoDelete = 32,
  kStartsAt = 64,             // the request had a start revision
  kCompacted = 128,           // the hub cancelled it after a compaction; its id stays taken until the client cancels it
  kStartsAtCompaction = 256,  // the events of min_revision have no prev_kv, because it was compacted (WAT-13)
};

// 32 bytes each, because there may be millions.
struct WatcherSlot {
  int64_t id = 0;
  // The watcher gets no events below this revision. If it is synced, it has also received everything up to the
  // table's position.
  int64_t min_revision = 0;
  uint32_t stream = 0;
  WatchMatcher::Place place;
  uint8_t group = kNoGroup;
  uint16_t flags = 0;
};

struct AuthChange;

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
  std::function<void(const AuthChange&)> on_auth_change;  // may be empty
  size_t key_bytes = 0;                                   // of the watched keys and range ends
  uint32_t index = 0;                                     // in the table
  absl::btree_set<uint32_t, ById> by_id;
  int64_t next_id = 0;
  uint32_t compacted = 0;  // number of watchers with kCompacted
  // Watchers whose start revision lies ahead, or did at the last progress request.
  absl::btree_set<uint32_t> starting_later;
  // Watchers that are behind, by min_revision.
  absl::btree_set<std::pair<int64_t, uint32_t>> behind;
  bool is_queued = false;      // for WatcherTable::next_to_catch_up()
  bool awaits_reader = false;  // a reader thread works for one of its watchers
  // When it was last seen that the client reads, and WatchSink::waiting_bytes() at the last look.
  env::Instant read_at{};
  size_t waiting_bytes = 0;
  bool has_drained = true;  // since that look
  bool is_stalled = false;  // at that look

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
  // `wake` is called when next_to_catch_up() has work. `thresholds` must outlive the table.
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
  // True if new events may be sent now. Like is_full(), this can change between two calls, because it depends on the
  // memory of other threads.
  bool takes_new_events(const WatchStream& stream) const { return !is_full(stream) || stream.sink.has_spare_space(); }
  // Queues the stream for next_to_catch_up() and calls `wake`, if it has a watcher that can catch up now.
  void schedule(WatchStream& stream);
  void for_each_stream(absl::FunctionRef<void(WatchStream&)> visit);

  // --- watchers ---
  // Adds a watcher that gets events from `min_revision` on. It is synced if that is after position().
  uint32_t add(WatchStream& stream, const WatchOptions& watch, int64_t id, int64_t min_revision);
  void remove(uint32_t watcher);
  // The watcher leaves its group, but its id stays taken.
  void mark_compacted(uint32_t watcher);
  WatcherSlot& operator[](uint32_t watcher) { return watchers_[watcher]; }
  const WatcherSlot& operator[](uint32_t watcher) const { return watchers_[watcher]; }
  WatchMatcher::Range range_of(const WatcherSlot& w) const { return groups_[w.group].range_at(w.place); }
  size_t slots() const { return watchers_.size(); }  // all indices are below this
  size_t size() const { return watcher_count_; }
  size_t behind() const { return groups_[kBehind].size(); }
  // Visits all watchers that have a group, or a sample if there are more than `limit`. `weight` is the number of
  // watchers that one stands for.
  void sample(size_t limit, absl::FunctionRef<void(const WatcherSlot&, const WatchStream&, size_t weight)> visit) const;

  // --- groups ---
  const WatchMatcher& synced() const { return groups_[kSynced]; }
  // Synced watchers have received all events up to this revision, or are receiving them.
  Revision position() const { return position_; }
  void set_position(Revision position) { position_ = position; }
  // Notes that the watcher has received everything before `next`. It is then synced if that is after position().
  void continue_at(uint32_t watcher, Revision next);
  bool can_catch_up() const { return !queue_.empty(); }
  // Returns the watcher that is furthest behind in the stream whose turn it is. The caller must schedule() it again.
  std::optional<uint32_t> next_to_catch_up();

 private:
  bool can_catch_up(const WatchStream& stream) const {
    return !stream.behind.empty() && !stream.awaits_reader && !is_full(stream);
  }
  void leave_group(uint8_t group, WatchMatcher::Place place);
  void take_out(uint32_t watcher);

  const Thresholds& thresholds_;
  const std::function<void()> wake_;
  std::vector<std::unique_ptr<WatchStream>> streams_;
  std::vector<uint32_t> free_streams_;
  std::deque<WatcherSlot> watchers_;  // a deque, because a vector that doubles would waste up to half its memory
  std::vector<uint32_t> free_watchers_;
  size_t watcher_count_ = 0;
  std::array<WatchMatcher, 2> groups_;
  Revision position_;
  std::deque<uint32_t> queue_;  // streams whose watchers can catch up
};

}  // namespace holdfast::watch
