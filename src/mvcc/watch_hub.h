// Serves the watchers of one I/O thread's streams: matches changes against the watchers and sends the events (etcd
// mvcc/watchable_store.go; WAT-01..19). There is one hub for each I/O thread, and all its methods must run on that
// thread's executor.
//
// A watcher is in one of two states:
//   synced     It has received everything up to position() and gets new revisions from the feed.
//   behind     It starts in the past, or its stream's outbox was full. The hub reads the missed changes from the store.
//              The watcher waits for a scan, is parked until its stream has drained, or takes part in a scan. Up to
//              kScansMax scans run at the same time, in small slices. One scan serves many watchers.
// A stream's outbox is limited to Thresholds::watch_outbox_bytes plus one response. Events that don't fit aren't
// stored: their watcher falls behind and reads them later. So a slow client neither delays others nor uses more memory.
// A response of megabytes is encoded while the client reads it. Its watcher is behind until its size is known.
// If events match too many watchers for one turn of the event loop, the hub serves those one by one in later turns.
//
// Guarantees: a watcher gets its events in order, without gaps or duplicates. All events of one revision are in one
// response (unless the client asked for fragments). The `created` response comes before all events. A progress response
// with revision R comes after all events <= R.
//
// WatchHub::Stream is the state of one stream, and a WatchSink receives its responses. All hubs share WatchMetrics.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "base/pieces.h"
#include "base/shared_bytes.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "mvcc/watch_events.h"
#include "mvcc/watch_feed.h"
#include "mvcc/watch_matcher.h"

namespace holdfast::mvcc {

class LargeWatchResponse;

// The metrics of watches (MET-27, MET-31), shared by all hubs.
struct WatchMetrics {
  explicit WatchMetrics(env::Metrics& metrics);

  env::Gauge& streams;
  env::Gauge& watchers;
  env::Gauge& slow_watchers;
  env::Counter& events;
  // Time to send one revision, or one slice of a scan, to all its watchers in a hub. etcd measures each response.
  env::Histogram& events_seconds;
  env::Histogram& seconds_per_event;
  env::Histogram& control_seconds;
  env::Histogram& progress_seconds;
};

// Receives the responses of one stream. `head` and `tail` together are one serialized WatchResponse; the tail is shared
// with other streams.
class WatchSink {
 public:
  virtual ~WatchSink() = default;
  // Must not call the hub.
  virtual void send(std::string head, SharedBytes tail) = 0;
  // A sink that returns true gets large responses through send_pieces(). If they fail, it must end the stream.
  virtual bool takes_pieces() const { return false; }
  virtual void send_pieces(std::unique_ptr<Pieces> response) {}
  // Bytes that were sent but not yet accepted by the client's connection. When this has dropped enough, the owner must
  // call WatchHub::on_drained.
  virtual size_t waiting_bytes() const = 0;
  // The client's address, for statistics.
  virtual std::string_view client() const { return {}; }
};

struct WatchOptions {
  std::string_view key;  // not empty
  std::string_view end;  // end of the range, as in RangeOptions; "\0": no end
  int64_t id = 0;        // 0: the hub chooses one
  Revision start;        // 0: only new changes
  bool prev_kv = false;
  bool fragment = false;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
};

class WatchHub : public std::enable_shared_from_this<WatchHub> {
 public:
  static constexpr int kScansMax = 4;
  struct Options {
    // Appends the response header (field 1) with this revision.
    std::function<void(std::string&, Revision)> append_header;
    // Responses of at least this size are split if the client asked for fragments (WAT-15).
    size_t fragment_bytes_max = 0;
    env::Duration progress_interval = std::chrono::minutes(10);
    Thresholds thresholds = {};
    int scans_max = kScansMax;  // from 1 to kScansMax
  };
  // The feed is shared with the publisher. `metrics` must outlive the hub. Must be owned by a shared_ptr, because tasks
  // and timers keep weak references.
  WatchHub(std::shared_ptr<WatchFeed> feed, env::Executor& executor, WatchMetrics& metrics, Options options);
  ~WatchHub();
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  class Stream;
  // Opens a stream. The sink must outlive it. `progress_jitter` is added to the progress interval, so that streams
  // don't all send at the same time (WAT-16).
  Stream* open(WatchSink& sink, env::Duration progress_jitter);
  void close(Stream* stream);

  // Handle a client's requests. Responses go to the stream's sink, as in etcd's recvLoop.
  void create(Stream& stream, const WatchOptions& watch);
  // Rejects a create request: sends a response with created, canceled, id -1 and this reason (WAT-03..06).
  void refuse(Stream& stream, std::string_view reason);
  void cancel(Stream& stream, int64_t id);
  void request_progress(Stream& stream);
  // Call this when the stream's outbox has drained; see WatchSink::waiting_bytes.
  void on_drained(Stream& stream);

  // Synced watchers have received all events up to this revision, or are receiving them.
  Revision position() const { return position_; }
  size_t watchers() const { return watcher_count_; }
  size_t synced_watchers() const { return groups_[synced_].size(); }

  // For statistics: visits all watchers, or a sample if there are more than `limit`.
  struct Sampled {
    std::string_view key, client;
    bool behind;
    uint32_t weight;  // the number of watchers that it stands for
  };
  void sample(size_t limit, absl::FunctionRef<void(const Sampled&)> visit) const;

 private:
  // The matchers: one for the synced watchers, one for each scan, and one (kIdle) for the watchers in neither.
  static constexpr uint8_t kIdle = kScansMax + 1;
  static constexpr uint8_t kGroups = kScansMax + 2;
  static constexpr uint8_t kNoGroup = kGroups;

  enum Flag : uint16_t {
    kPrevKv = 1,
    kFragment = 2,
    kProgressNotify = 4,
    kProgressDue = 8,
    kNoPut = 16,
    kNoDelete = 32,
    kStartsAt = 64,    // the request had a start revision
    kCompacted = 128,  // the hub cancelled it after a compaction; its id stays taken until the client cancels it
    kWaiting = 256,    // it is in waiting_
  };
  // 32 bytes each, because there may be millions.
  struct Watcher {
    int64_t id = 0;
    // The watcher gets no events below this revision. In a scan or synced, it has also received everything before the
    // scan's next revision or up to position_.
    int64_t min_revision = 0;
    uint32_t stream = 0;
    WatchMatcher::Place place;
    uint8_t group = kNoGroup;
    uint16_t flags = 0;
  };
  struct Hit {
    uint32_t watcher;
    uint32_t event;
    auto operator<=>(const Hit&) const = default;
  };

  // Events that a group's watchers receive over several turns. No watcher may join the group meanwhile, unless it
  // starts after these events.
  struct Fanout {
    Fanout(WatchHub& hub, std::shared_ptr<const WatchEvents> batch, size_t first, size_t count);

    const std::shared_ptr<const WatchEvents> events;  // shared with other hubs
    const Revision from, to;                          // both included
    const EventsByKey by_key;
    const std::function<void(std::string&, std::span<const uint32_t>)> header;
    WatchResponses responses;
    uint32_t next_watcher = 0;
  };

  const Thresholds& thresholds() const { return options_.thresholds; }
  Stream& stream_of(const Watcher& w) { return *streams_[w.stream]; }
  bool is_full(const Stream& stream) const;
  bool is_busy(const Stream& stream) const;  // full, or about to get a large response

  // --- groups ---
  void put_in(uint32_t watcher, uint8_t group, std::string_view key, std::string_view end);
  void take_out(uint32_t watcher);
  void move(uint32_t watcher, uint8_t group);
  void wait_for_scan(uint32_t watcher);
  void park(uint32_t watcher, Revision resume);
  void unpark_some();
  void leave_queues(uint32_t watcher);
  void forget(uint32_t watcher);

  // --- live events from the feed ---
  void subscribe();
  void unsubscribe();
  void run_live();
  void post_live();
  void fall_behind(Revision to);
  void tell_next();
  bool collect(const WatchMatcher& matcher, std::string_view key, bool deleted, Revision revision, uint32_t event);
  void tell_hits(const WatchEvents& events, size_t first, size_t count, WatchResponses::Header header);
  bool tell(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses);
  std::string find_pair(std::string_view key, Revision at);

  // --- events that match many watchers ---
  bool has_too_many_matches() const { return matches_left_ < 0; }
  bool scan_is_finishing() const;
  void continue_fanout(uint8_t group);
  size_t fan_out_to(uint32_t watcher, Fanout& fanout);

  // --- scans for watchers that are behind ---
  void run_scans();
  void post_scans();
  std::optional<uint8_t> free_scan_group() const;
  bool start_scan();
  void run_slice(uint8_t group, Store& store);
  bool admit(uint8_t group, int64_t last);
  void finish_scan(uint8_t group);
  void cancel_compacted(uint8_t group, Revision compacted);
  void cancel_compacted(uint32_t watcher, Revision compacted);

  // --- responses in pieces ---
  // Returns the first hit of each watcher that has many of `events` in hits_ and can get them in pieces.
  std::vector<Hit> find_large_responses(const WatchEvents& events);
  void start_large_response(uint32_t watcher, Revision from, Revision to);
  void continue_large_response();
  void end_measuring(Stream& stream);

  // --- progress notifications ---
  void arm_progress(Stream& stream);
  void tick(Stream& stream);
  void answer_progress();
  bool may_report(const Watcher& w, Revision revision) const;
  bool starts_later(Stream& stream) const;
  void send_progress(Stream& stream, int64_t id, Revision revision);
  Revision position_of(uint32_t watcher) const;

  void send_control(Stream& stream, Revision revision, int64_t id, std::string_view fields);
  void report_metrics();

  const std::shared_ptr<WatchFeed> feed_;  // shared with the publisher
  env::Executor& executor_;
  WatchMetrics& metrics_;
  const Options options_;

  std::vector<std::unique_ptr<Stream>> streams_;
  std::vector<uint32_t> free_streams_;
  std::deque<Watcher> watchers_;  // a deque, because a vector that doubles would waste up to half its memory
  std::vector<uint32_t> free_watchers_;
  size_t watcher_count_ = 0;
  size_t compacted_count_ = 0;

  std::array<WatchMatcher, kGroups> groups_;
  uint8_t synced_ = 0;                        // the synced watchers' group; it changes when a whole group falls behind
  std::array<int64_t, kGroups> scan_next_{};  // each scan's first revision not yet read; 0: no scan
  absl::btree_set<std::pair<int64_t, uint32_t>> waiting_;  // watchers that wait for a scan, by min_revision
  bool scans_posted_ = false;
  std::array<std::unique_ptr<Fanout>, kGroups> fanouts_;                  // null for most groups
  std::deque<uint32_t> drained_;                                          // streams whose parked watchers may continue
  absl::btree_map<uint32_t, std::unique_ptr<LargeWatchResponse>> large_;  // being measured, by watcher
  uint32_t large_turn_ = 0;                                               // the watcher that had the last turn

  std::shared_ptr<WatchInbox> inbox_;  // shared with the feed; null while there are no watchers
  Revision position_;
  std::shared_ptr<const WatchEvents> batch_;  // the batch being sent; shared with other hubs
  size_t batch_at_ = 0;                       // index of its next revision
  bool live_posted_ = false;
  size_t turn_bytes_ = 0;  // bytes sent in this turn of the event loop
  size_t events_sent_ = 0;
  std::vector<Hit> hits_;
  int64_t matches_left_ = 0;  // in this turn; below 0, hits_ is incomplete
  std::vector<uint32_t> list_;
  std::vector<uint32_t> progress_wanted_;  // streams with a progress request that waits for position_
  int64_t reported_watchers_ = 0, reported_slow_ = 0;
};

// The state of one watch stream in a hub: its watchers and its progress timer. Private to mvcc/, except for
// memory_bytes().
class WatchHub::Stream {
 public:
  // Orders watchers by their ids, which are stored in the hub's `watchers_`.
  struct ById {
    using is_transparent = void;
    const std::deque<Watcher>* watchers;
    int64_t id(int64_t given) const { return given; }
    int64_t id(uint32_t watcher) const { return (*watchers)[watcher].id; }
    template <class A, class B>
    bool operator()(A a, B b) const {
      return id(a) < id(b);
    }
  };

  Stream(WatchSink& s, const std::deque<Watcher>& watchers, env::Duration interval)
      : sink(s), by_id(ById{&watchers}), progress_interval(interval) {}

  // An estimate for all watchers of the stream.
  size_t memory_bytes() const { return by_id.size() * kWatcherBytes + key_bytes; }

  static constexpr size_t kWatcherBytes = 128;
  WatchSink& sink;
  size_t key_bytes = 0;  // of the watched keys and range ends
  uint32_t index = 0;    // in streams_
  absl::btree_set<uint32_t, ById> by_id;
  int64_t next_id = 0;
  // Number of this stream's watchers in each group.
  std::array<uint32_t, kGroups> in_group{};
  uint32_t compacted = 0;
  // Watchers whose start revision lies ahead, or did at the last progress request.
  absl::btree_set<uint32_t> starting_later;
  // Watchers that wait for the outbox to drain, by min_revision.
  absl::btree_set<std::pair<int64_t, uint32_t>> parked;
  bool in_drained = false;
  bool measuring = false;  // one of its watchers is in large_

  // Time of the next progress notification. The timer runs only while a watcher wants notifications.
  env::Instant next_tick{};
  env::TimerId progress_timer = 0;
  const env::Duration progress_interval;
  uint32_t progress_watchers = 0;
  // Revision of a client's progress request, which is answered once position_ has reached it; 0: no request.
  int64_t progress_at = 0;
};

}  // namespace holdfast::mvcc
