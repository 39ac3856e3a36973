#include "mvcc/watch_hub.h"

#include "base/check.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/random.h"
#include "base/wire.h"
#include "mvcc/watch_pieces.h"

namespace holdfast::mvcc {

namespace {

env::Histogram& seconds(env::Metrics& metrics, const char* what, const char* help) {
  return metrics.histogram(std::string("etcd_debugging_server_watch_send_loop_") + what + "_seconds", help,
                           env::exponential_buckets(0.001, 2, 14));
}

}  // namespace

WatchMetrics::WatchMetrics(env::Metrics& metrics)
    : streams(metrics.gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.")),
      watchers(metrics.gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.")),
      slow_watchers(metrics.gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.")),
      events(metrics.counter("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.")),
      events_seconds(
          seconds(metrics, "watch_stream_duration", "The total duration in seconds of the watch stream send loop.")),
      seconds_per_event(seconds(metrics, "watch_stream_duration_per_event",
                                "The average duration per event in seconds of the watch stream send loop.")),
      control_seconds(seconds(metrics, "control_stream_duration",
                              "The total duration in seconds of the control stream send loop.")),
      progress_seconds(seconds(metrics, "progress_duration",
                               "The total duration in seconds of the progress notification send loop.")) {}

namespace {

constexpr int64_t kInvalidWatchId = -1;

constexpr std::string_view kEmptyRange = "mvcc: watcher range is empty";
constexpr std::string_view kDuplicateId = "mvcc: duplicate watch ID provided on the WatchStream";

}  // namespace

WatchHub::WatchHub(std::shared_ptr<WatchFeed> feed, env::Executor& executor, WatchMetrics& metrics, Options options)
    : feed_(std::move(feed)), executor_(executor), metrics_(metrics), options_(std::move(options)) {
  CHECK(options_.scans_max >= 1 && options_.scans_max <= kScansMax);
}

WatchHub::~WatchHub() { unsubscribe(); }

// --- streams ---

WatchHub::Stream* WatchHub::open(WatchSink& sink, env::Duration progress_jitter) {
  auto stream = std::make_unique<Stream>(sink, watchers_, options_.progress_interval + progress_jitter);
  stream->next_tick = executor_.now() + stream->progress_interval;
  if (free_streams_.empty()) {
    stream->index = static_cast<uint32_t>(streams_.size());
    streams_.emplace_back();
  } else {
    stream->index = free_streams_.back();
    free_streams_.pop_back();
  }
  Stream* const opened = stream.get();
  streams_[opened->index] = std::move(stream);
  metrics_.streams.add(1);
  return opened;
}

void WatchHub::close(Stream* stream) {
  executor_.cancel(stream->progress_timer);
  while (!stream->by_id.empty()) forget(*stream->by_id.begin());
  std::erase(progress_wanted_, stream->index);
  if (stream->in_drained) std::erase(drained_, stream->index);
  free_streams_.push_back(stream->index);
  streams_[stream->index] = nullptr;
  metrics_.streams.add(-1);
  if (watcher_count_ == 0) unsubscribe();
  report_metrics();
}

bool WatchHub::is_full(const Stream& stream) const {
  return stream.sink.waiting_bytes() >= thresholds().watch_outbox_bytes;
}

bool WatchHub::is_busy(const Stream& stream) const { return stream.measuring || is_full(stream); }

void WatchHub::on_drained(Stream& stream) {
  if (is_busy(stream) || stream.parked.empty() || std::exchange(stream.in_drained, true)) return;
  drained_.push_back(stream.index);
  post_scans();
}

// --- requests ---

void WatchHub::refuse(Stream& stream, std::string_view reason) {
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  std::string fields;
  wire::Writer writer(fields);
  writer.put_bool(watch_field::kCreated, true);
  writer.put_bool(watch_field::kCanceled, true);
  writer.put_bytes(watch_field::kCancelReason, reason);
  send_control(stream, store ? store->current_revision() : position_, kInvalidWatchId, fields);
}

void WatchHub::create(Stream& stream, const WatchOptions& watch) {
  CHECK(!watch.key.empty());
  if (!watch.end.empty() && watch.end != kNoEnd && watch.key >= watch.end) return refuse(stream, kEmptyRange);
  int64_t id = watch.id;
  if (id == 0) {
    while (stream.by_id.contains(stream.next_id)) ++stream.next_id;
    id = stream.next_id++;
  } else if (stream.by_id.contains(id)) {
    return refuse(stream, kDuplicateId);
  }
  if (inbox_ == nullptr) subscribe();
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr) return;
  // Must be read after subscribing: newer changes come through the feed.
  const Revision current = store->current_revision();

  uint32_t watcher;
  if (free_watchers_.empty()) {
    watcher = static_cast<uint32_t>(watchers_.size());
    watchers_.emplace_back();
  } else {
    watcher = free_watchers_.back();
    free_watchers_.pop_back();
  }
  Watcher& w = watchers_[watcher];
  w = Watcher();
  w.id = id;
  w.stream = stream.index;
  const bool from_now = watch.start.value == 0;
  w.min_revision = from_now ? current.value + 1 : watch.start.value;
  w.flags =
      static_cast<uint16_t>((watch.prev_kv ? kPrevKv : 0) | (watch.fragment ? kFragment : 0) |
                            (watch.progress_notify ? kProgressNotify | kProgressDue : 0) | (watch.no_put ? kNoPut : 0) |
                            (watch.no_delete ? kNoDelete : 0) | (from_now ? 0 : kStartsAt));
  stream.by_id.insert(watcher);
  if (!from_now && w.min_revision > position_.value) stream.starting_later.insert(watcher);
  ++watcher_count_;
  stream.key_bytes += watch.key.size() + watch.end.size();

  std::string fields;
  wire::Writer(fields).put_bool(watch_field::kCreated, true);
  send_control(stream, current, id, fields);
  if (w.min_revision > position_.value) {
    put_in(watcher, synced_, watch.key, watch.end);
  } else {
    put_in(watcher, kIdle, watch.key, watch.end);
    wait_for_scan(watcher);
    post_scans();
  }
  if (watch.progress_notify && stream.progress_watchers++ == 0) arm_progress(stream);
  report_metrics();
}

void WatchHub::cancel(Stream& stream, int64_t id) {
  const auto found = stream.by_id.find(id);
  if (found == stream.by_id.end()) return;  // WAT-08
  forget(*found);
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  std::string fields;
  wire::Writer(fields).put_bool(watch_field::kCanceled, true);
  send_control(stream, store ? store->current_revision() : position_, id, fields);
  if (watcher_count_ == 0) unsubscribe();
  report_metrics();
}

void WatchHub::send_control(Stream& stream, Revision revision, int64_t id, std::string_view fields) {
  const env::Instant began = executor_.now();
  std::string response;
  options_.append_header(response, revision);
  wire::Writer(response).put_nonzero_int64(watch_field::kWatchId, id);
  response.append(fields);
  stream.sink.send(std::move(response), {});
  metrics_.control_seconds.observe(std::chrono::duration<double>(executor_.now() - began).count());
}

void WatchHub::sample(size_t limit, absl::FunctionRef<void(const Sampled&)> visit) const {
  const auto report = [&](const Watcher& w, size_t weight) {
    if (w.group == kNoGroup) return;  // free, or cancelled by a compaction
    visit({groups_[w.group].range_at(w.place).key, streams_[w.stream]->sink.client(), w.group != synced_,
           static_cast<uint32_t>(weight)});
  };
  if (watcher_count_ <= limit) {  // watchers_ may have many more free places
    for (const auto& stream : streams_)
      if (stream != nullptr)
        for (const uint32_t watcher : stream->by_id) report(watchers_[watcher], 1);
    return;
  }
  // Picks a random watcher from each run, because clients create their watchers in regular patterns.
  Random random(watchers_.size());
  const size_t step = (watchers_.size() + limit - 1) / limit;
  for (size_t first = 0; first < watchers_.size(); first += step) {
    const size_t run = std::min(step, watchers_.size() - first);
    report(watchers_[first + random.below(run)], run);
  }
}

// --- groups ---

void WatchHub::put_in(uint32_t watcher, uint8_t group, std::string_view key, std::string_view end) {
  Watcher& w = watchers_[watcher];
  w.place = groups_[group].add(key, end, watcher);
  w.group = group;
  ++stream_of(w).in_group[group];
}

void WatchHub::take_out(uint32_t watcher) {
  Watcher& w = watchers_[watcher];
  const WatchMatcher::Range range = groups_[w.group].range_at(w.place);
  stream_of(w).key_bytes -= range.key.size() + range.end.size();
  const WatchMatcher::Moved moved = groups_[w.group].remove(w.place);
  if (moved.any) watchers_[moved.item].place = moved.place;
  --stream_of(w).in_group[w.group];
  w.group = kNoGroup;
}

void WatchHub::move(uint32_t watcher, uint8_t group) {
  Watcher& w = watchers_[watcher];
  if (w.group == group) return;
  const uint8_t from = w.group;
  const WatchMatcher::Place place = w.place;
  const WatchMatcher::Range range = groups_[from].range_at(place);
  put_in(watcher, group, range.key, range.end);
  const WatchMatcher::Moved moved = groups_[from].remove(place);
  if (moved.any) watchers_[moved.item].place = moved.place;
  --stream_of(w).in_group[from];
}

void WatchHub::wait_for_scan(uint32_t watcher) {
  move(watcher, kIdle);
  Watcher& w = watchers_[watcher];
  waiting_.insert({w.min_revision, watcher});
  w.flags |= kWaiting;
}

void WatchHub::park(uint32_t watcher, Revision resume) {
  mark<"mvcc.watcher_parked">();
  move(watcher, kIdle);
  Watcher& w = watchers_[watcher];
  w.min_revision = resume.value;
  stream_of(w).parked.insert({w.min_revision, watcher});
}

// Lets parked watchers of drained streams wait for a scan. The streams take turns.
void WatchHub::unpark_some() {
  for (size_t moves = 0; moves < thresholds().watch_turn_moves && !drained_.empty(); drained_.pop_front()) {
    Stream& stream = *streams_[drained_.front()];
    stream.in_drained = false;
    if (is_busy(stream)) continue;
    for (; moves < thresholds().watch_turn_moves && !stream.parked.empty(); ++moves) {
      wait_for_scan(stream.parked.begin()->second);
      stream.parked.erase(stream.parked.begin());
    }
    on_drained(stream);
  }
}

// Removes the watcher from the queue that it waits in, but not from its group.
void WatchHub::leave_queues(uint32_t watcher) {
  Watcher& w = watchers_[watcher];
  if ((w.flags & kWaiting) != 0) {
    waiting_.erase({w.min_revision, watcher});
    w.flags &= ~kWaiting;
  } else if (w.group == kIdle) {
    stream_of(w).parked.erase({w.min_revision, watcher});
    if (large_.erase(watcher) != 0) end_measuring(stream_of(w));
  }
}

void WatchHub::forget(uint32_t watcher) {
  Watcher& w = watchers_[watcher];
  Stream& stream = stream_of(w);
  if ((w.flags & kCompacted) != 0) {
    --compacted_count_;
    --stream.compacted;
  } else {
    leave_queues(watcher);
    take_out(watcher);
  }
  if ((w.flags & kProgressNotify) != 0 && --stream.progress_watchers == 0)
    executor_.cancel(std::exchange(stream.progress_timer, 0));
  stream.by_id.erase(watcher);
  stream.starting_later.erase(watcher);
  free_watchers_.push_back(watcher);
  if (--watcher_count_ == 0) {
    watchers_.clear();
    watchers_.shrink_to_fit();
    free_watchers_.clear();
    free_watchers_.shrink_to_fit();
  }
}

// --- progress ---

void WatchHub::arm_progress(Stream& stream) {
  // The interval counts from the opening of the stream, even while no watcher wants notifications.
  const env::Instant now = executor_.now();
  if (stream.next_tick <= now) {
    const int64_t interval = stream.progress_interval.count();
    const int64_t late = (now - stream.next_tick).count();
    stream.next_tick = stream.next_tick + env::Duration((late / interval + 1) * interval);
  }
  stream.progress_timer = executor_.post_at(stream.next_tick, [weak = weak_from_this(), &stream] {
    // Closing the stream cancels the timer.
    if (auto hub = weak.lock()) hub->tick(stream);
  });
}

bool WatchHub::may_report(const Watcher& w, Revision revision) const {
  if (w.group != synced_) return false;
  // Don't report a revision before the watcher's start (VD-09).
  return (w.flags & kStartsAt) == 0 || w.min_revision <= revision.value;
}

// True if one of the stream's watchers starts after position(). Doesn't visit all watchers, because a client may ask
// for the progress of a large stream thousands of times a second.
bool WatchHub::starts_later(Stream& stream) const {
  while (!stream.starting_later.empty()) {
    const auto first = stream.starting_later.begin();
    if (watchers_[*first].min_revision > position_.value) return true;
    stream.starting_later.erase(first);
  }
  return false;
}

// Returns the revision up to which a synced watcher has received everything.
Revision WatchHub::position_of(uint32_t watcher) const {
  const Fanout* fanout = fanouts_[synced_].get();
  const bool waits =
      fanout != nullptr && watcher >= fanout->next_watcher && watchers_[watcher].min_revision <= position_.value;
  return waits ? fanout->from - 1 : position_;
}

void WatchHub::tick(Stream& stream) {
  const env::Instant began = executor_.now();
  for (const uint32_t watcher : stream.by_id) {
    Watcher& w = watchers_[watcher];
    if ((w.flags & kProgressNotify) == 0) continue;
    const Revision reached = position_of(watcher);
    if ((w.flags & kProgressDue) != 0 && may_report(w, reached) && !is_full(stream))
      send_progress(stream, w.id, reached);
    w.flags |= kProgressDue;
  }
  arm_progress(stream);
  metrics_.progress_seconds.observe(std::chrono::duration<double>(executor_.now() - began).count());
}

void WatchHub::send_progress(Stream& stream, int64_t id, Revision revision) {
  std::string response;
  options_.append_header(response, revision + (mutant("mvcc.watch_progress_before_events") ? 1 : 0));
  wire::Writer(response).put_nonzero_int64(watch_field::kWatchId, id);
  stream.sink.send(std::move(response), {});
}

void WatchHub::request_progress(Stream& stream) {
  if (stream.by_id.empty()) return;                     // TRP-17
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr) return;
  // The client may know this revision from another request and wait until the watch reaches it.
  if (stream.progress_at == 0) progress_wanted_.push_back(stream.index);
  stream.progress_at = store->current_revision().value;
  answer_progress();
}

// Answers the progress requests whose revision was reached (WAT-17).
void WatchHub::answer_progress() {
  if (progress_wanted_.empty() || fanouts_[synced_] != nullptr) return;
  std::erase_if(progress_wanted_, [&](uint32_t index) {
    Stream& stream = *streams_[index];
    if (stream.progress_at > position_.value && !mutant("mvcc.watch_progress_before_events")) return false;
    stream.progress_at = 0;
    if (stream.by_id.size() != stream.in_group[synced_] + stream.compacted || is_full(stream)) return true;
    if (stream.in_group[synced_] != 0 && !starts_later(stream)) send_progress(stream, kInvalidWatchId, position_);
    return true;
  });
}

void WatchHub::report_metrics() {
  const auto watchers = static_cast<int64_t>(watcher_count_);
  const auto slow = static_cast<int64_t>(watcher_count_ - compacted_count_ - groups_[synced_].size());
  if (watchers != reported_watchers_)
    metrics_.watchers.add(static_cast<double>(watchers - std::exchange(reported_watchers_, watchers)));
  if (slow != reported_slow_)
    metrics_.slow_watchers.add(static_cast<double>(slow - std::exchange(reported_slow_, slow)));
  if (events_sent_ != 0) metrics_.events.add(static_cast<double>(std::exchange(events_sent_, 0)));
}

}  // namespace holdfast::mvcc
