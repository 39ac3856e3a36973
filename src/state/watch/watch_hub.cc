#include "watch/watch_hub.h"

#include <algorithm>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/mutant.h"
#include "base/wire.h"

namespace holdfast::watch {

namespace {

constexpr int64_t kInvalidWatchId = -1;
// While watchers are behind, the hub tells the store this often what they need.
constexpr env::Duration kReviewInterval = std::chrono::milliseconds(100);

constexpr std::string_view kEmptyRange = "mvcc: watcher range is empty";
constexpr std::string_view kDuplicateId = "mvcc: duplicate watch ID provided on the WatchStream";

}  // namespace

WatchHub::WatchHub(std::shared_ptr<WatchFeed> feed, env::Executor& executor, WatchMetrics& metrics, Options options)
    : feed_(std::move(feed)),
      executor_(executor),
      metrics_(metrics),
      options_(std::move(options)),
      table_(options_.thresholds, [this] { post_catch_up(); }),
      sender_({.table = table_, .feed = *feed_, .executor = executor_, .metrics = metrics_, .options = options_}),
      catch_up_({table_, sender_, executor_, options_, [this] { post_catch_up(); }}) {}

WatchHub::~WatchHub() { unsubscribe(); }

// --- requests ---

WatchStream* WatchHub::open(WatchSink& sink, env::Duration progress_jitter,
                            std::function<void(const AuthChange&)> on_auth_change) {
  Stream& stream = table_.add_stream(sink, options_.progress_interval + progress_jitter);
  stream.on_auth_change = std::move(on_auth_change);
  stream.next_tick = executor_.now() + stream.progress_interval;
  metrics_.streams.add(1);
  return &stream;
}

void WatchHub::close(Stream* stream) {
  executor_.cancel(stream->progress_timer);
  drop_watchers(*stream);
  std::erase(progress_wanted_, stream->index);
  table_.remove_stream(*stream);
  metrics_.streams.add(-1);
  if (table_.size() == 0) unsubscribe();
  end_turn();
}

void WatchHub::refuse(Stream& stream, std::string_view reason) {
  const std::shared_ptr<mvcc::Store> store = feed_->store();  // shared with its other readers
  std::string fields;
  wire::Writer writer(fields);
  writer.put_bool(watch_field::kCreated, true);
  writer.put_bool(watch_field::kCanceled, true);
  writer.put_bytes(watch_field::kCancelReason, reason);
  sender_.send_control(stream, store ? store->current_revision() : position(), kInvalidWatchId, fields);
  if (table_.size() == 0) unsubscribe();
  end_turn();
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
  const std::shared_ptr<mvcc::Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr) return;
  // Must be read after subscribing: newer changes come through the feed.
  const Revision current = store->current_revision();

  const uint32_t watcher =
      table_.add(stream, watch, id, watch.start.value == 0 ? current.value + 1 : watch.start.value);

  std::string fields;
  wire::Writer(fields).put_bool(watch_field::kCreated, true);
  sender_.send_control(stream, current, id, fields);
  if (watch.start.value != 0) {
    // First, so that a compaction that isn't seen here waits for the watcher.
    inbox_->oldest_needed =
        std::min(inbox_->oldest_needed.load(), std::max(watch.start - 1, store->compacted_revision()));
    const Revision compacted = store->compacted_revision();
    if (watch.start < compacted) sender_.cancel_compacted(watcher, compacted);
    if (watch.start == compacted && watch.prev_kv) table_[watcher].flags |= kStartsAtCompaction;
  }
  if (watch.progress_notify) {
    ++stream.progress_watchers;
    if (stream.progress_watchers == 1) arm_progress(stream);
  }
  end_turn();
}

void WatchHub::cancel(Stream& stream, int64_t id) {
  const auto found = stream.by_id.find(id);
  if (found == stream.by_id.end()) return;  // WAT-08
  forget(*found);
  const std::shared_ptr<mvcc::Store> store = feed_->store();  // shared with its other readers
  std::string fields;
  wire::Writer(fields).put_bool(watch_field::kCanceled, true);
  sender_.send_control(stream, store ? store->current_revision() : position(), id, fields);
  if (table_.size() == 0) unsubscribe();
  end_turn();
}

void WatchHub::forget(uint32_t watcher) {
  Stream& stream = table_.stream_of(table_[watcher]);
  if ((table_[watcher].flags & kProgressNotify) != 0) {
    --stream.progress_watchers;
    if (stream.progress_watchers == 0) executor_.cancel(std::exchange(stream.progress_timer, 0));
  }
  catch_up_.forget(watcher);
  table_.remove(watcher);
}

void WatchHub::sample(size_t limit, absl::FunctionRef<void(const Sampled&)> visit) const {
  table_.sample(limit, [&](const WatcherSlot& w, const Stream& stream, size_t weight) {
    visit({table_.range_of(w).key, stream.sink.client().address(), w.group != kSynced, static_cast<uint32_t>(weight)});
  });
}

// --- permissions ---

void WatchHub::prepare_create() {
  if (inbox_ == nullptr) subscribe();
  apply_auth_changes();
}

void WatchHub::apply_auth_changes() {
  for (const AuthChange& change : inbox_->take_auth_changes())
    table_.for_each_stream([&](const Stream& stream) {
      if (stream.on_auth_change && !stream.by_id.empty()) stream.on_auth_change(change);
    });
}

void WatchHub::revoke(Stream& stream, std::string_view reason,
                      absl::FunctionRef<bool(std::string_view key, std::string_view end)> is_denied) {
  std::string fields;
  wire::Writer writer(fields);
  writer.put_bool(watch_field::kCanceled, true);
  writer.put_bytes(watch_field::kCancelReason, reason);
  for (const uint32_t watcher : std::vector(stream.by_id.begin(), stream.by_id.end())) {
    const WatcherSlot w = table_[watcher];
    if (w.group == kNoGroup) continue;  // it is cancelled already
    if (const auto [key, end] = table_.range_of(w); !is_denied(key, end)) continue;
    // A client that resumes after the header's revision must miss nothing.
    const Revision reached = w.group == kSynced ? position_of(watcher) : Revision(w.min_revision - 1);
    forget(watcher);
    sender_.send_control(stream, reached, w.id, fields);
  }
}

void WatchHub::drop_watchers(Stream& stream) {
  while (!stream.by_id.empty()) forget(*stream.by_id.begin());
}

// --- live events ---

void WatchHub::subscribe() {
  inbox_ = std::make_shared<WatchInbox>(  // shared with the feed
      options_.thresholds.watch_inbox_bytes,
      [weak = weak_from_this(), &executor = executor_] {
        executor.post([weak] {
          if (auto hub = weak.lock()) hub->run_live();
        });
      },
      feed_->pending_events());
  table_.set_position(feed_->subscribe(inbox_));
}

void WatchHub::unsubscribe() {
  if (inbox_ == nullptr) return;
  feed_->unsubscribe(inbox_);
  inbox_ = nullptr;
  batch_ = nullptr;
  fanout_ = nullptr;
}

void WatchHub::post_live() {
  if (std::exchange(live_posted_, true)) return;
  executor_.post([weak = weak_from_this()] {
    auto hub = weak.lock();
    if (hub == nullptr) return;
    hub->live_posted_ = false;
    hub->run_live();
  });
}

void WatchHub::run_live() {
  if (fanout_ != nullptr) {
    const std::shared_ptr<mvcc::Store> store = feed_->store();  // shared with its other readers
    if (store == nullptr) return;
    if (fanout_->serve_some(*store)) fanout_ = nullptr;
    respond_to_progress();
    end_turn();
    return post_live();
  }
  sender_.reset_turn_bytes();
  sender_.reset_matches();
  WatchInbox::Next next;
  while (inbox_ != nullptr && fanout_ == nullptr) {
    if (batch_ == nullptr) {
      if (!inbox_->take(next)) break;
      if (next.has_auth_changes) apply_auth_changes();
      if (next.missed_to) fall_behind(*next.missed_to);
      batch_ = std::move(next.events);
      batch_at_ = 0;
      continue;
    }
    if (batch_at_ == batch_->revisions().size()) {
      batch_ = nullptr;
      continue;
    }
    notify_next();
    if (sender_.turn_bytes() >= options_.thresholds.watch_turn_bytes || sender_.has_too_many_matches()) {
      coverage_probe<"watch.watch_turn_used_up">();
      post_live();
      break;
    }
  }
  if (table_.size() == 0) unsubscribe();
  end_turn();
}

// Sends the next revisions of batch_: as many as fit into this turn, but at least one. A response's header has the
// revision of its last event, so clients see no difference from separate responses.
void WatchHub::notify_next() {
  const WatchEvents& events = *batch_;
  const std::vector<WatchEvents::OfRevision>& revisions = events.revisions();
  const size_t stop = std::min(revisions.size(), batch_at_ + options_.thresholds.watch_response_revisions);
  size_t first = revisions[batch_at_].first;
  size_t end = first;
  size_t bytes = sender_.turn_bytes();
  Revision reached = position();
  sender_.clear_hits();
  while (batch_at_ < stop && bytes < options_.thresholds.watch_turn_bytes) {
    const WatchEvents::OfRevision& of = revisions[batch_at_++];
    end = of.first + of.count;
    if (of.revision <= position()) {
      first = end;
      continue;
    }
    reached = of.revision;
    if (synced_watchers() == 0) continue;
    for (size_t i = of.first; i < end; ++i) {
      const size_t before = sender_.hits();
      sender_.collect(events, static_cast<uint32_t>(i));
      bytes += (sender_.has_too_many_matches() ? 1 : sender_.hits() - before) * events[i].body_size;
    }
  }
  table_.set_position(reached);
  if (sender_.has_too_many_matches()) {
    coverage_probe<"watch.live_fanout">();
    fanout_ = std::make_unique<WatchFanout>(table_, sender_, options_, batch_, first, end - first);
  } else if (sender_.hits() != 0) {
    sender_.notify_hits(events, first, end - first, [&](std::string& out, std::span<const uint32_t> list) {
      options_.append_header(out, events.revision_of(list.back()));
    });
  }
  respond_to_progress();
}

// --- watchers that are behind ---

// Handles the changes after position() up to `to`, which the feed has dropped.
void WatchHub::fall_behind(Revision to) {
  if (to <= position()) return;
  coverage_probe<"watch.synced_watchers_fall_behind">();
  fanout_ = std::make_unique<WatchFanout>(table_, sender_, options_, position() + 1, to);
  table_.set_position(to);
  post_live();
}

void WatchHub::on_drained(Stream& stream) {
  stream.has_drained = true;
  table_.schedule(stream);
}

void WatchHub::post_catch_up() {
  if (std::exchange(catch_up_posted_, true)) return;
  executor_.post([weak = weak_from_this()] {
    auto hub = weak.lock();
    if (hub == nullptr) return;
    hub->catch_up_posted_ = false;
    if (const auto store = hub->feed_->store()) hub->catch_up_.run(store);
    hub->respond_to_progress();
    hub->end_turn();
  });
}

// The event of a revision needs the revision before, for its prev_kv.
void WatchHub::retain_revisions() {
  if (inbox_ == nullptr) return;
  if (table_.behind() == 0 && fanout_ == nullptr) return inbox_->oldest_needed.store(position());
  if (std::exchange(review_posted_, true)) return;
  executor_.post_after(kReviewInterval, [weak = weak_from_this()] {
    if (auto hub = weak.lock()) hub->review_retention();
  });
}

void WatchHub::review_retention() {
  review_posted_ = false;
  if (inbox_ == nullptr) return;
  const env::Instant now = executor_.now();
  Revision oldest = fanout_ != nullptr ? fanout_->first_revision() - 1 : position();
  constexpr env::Duration kStallTime = mvcc::CompactionDelay::kStallTime;
  const std::shared_ptr<mvcc::Store> store = feed_->store();
  const env::Duration timeout = store != nullptr ? store->watcher_allowance().idle : kStallTime;
  table_.for_each_stream([&](Stream& stream) {
    if (stream.behind.empty()) return;
    const size_t before = std::exchange(stream.waiting_bytes, stream.sink.waiting_bytes());
    const bool has_drained = std::exchange(stream.has_drained, false);
    if (has_drained || stream.waiting_bytes < before || !table_.is_full(stream)) stream.read_at = now;
    const bool was_stalled = std::exchange(stream.is_stalled, now - stream.read_at >= kStallTime);
    if (now - stream.read_at < timeout) oldest = std::min(oldest, Revision(stream.behind.begin()->first - 1));
    if (stream.is_stalled && !was_stalled) catch_up_.drop_plans(stream);
  });
  inbox_->oldest_needed = oldest;
  retain_revisions();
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

bool WatchHub::may_report(const WatcherSlot& w, Revision revision) const {
  if (w.group != kSynced) return false;
  // Don't report a revision before the watcher's start (VD-09).
  return (w.flags & kStartsAt) == 0 || w.min_revision <= revision.value;
}

// True if one of the stream's watchers starts after `revision`. Doesn't visit all watchers, because a client may
// request the progress of a large stream thousands of times a second.
bool WatchHub::starts_later(Stream& stream, Revision revision) const {
  while (!stream.starting_later.empty()) {
    const auto first = stream.starting_later.begin();
    if (table_[*first].min_revision > revision.value) return true;
    stream.starting_later.erase(first);
  }
  return false;
}

// Returns the revision up to which a synced watcher has received everything.
Revision WatchHub::position_of(uint32_t watcher) const {
  const bool waits =
      fanout_ != nullptr && !fanout_->has_served(watcher) && table_[watcher].min_revision <= position().value;
  return waits ? fanout_->first_revision() - 1 : position();
}

void WatchHub::tick(Stream& stream) {
  const env::Instant began = executor_.now();
  for (const uint32_t watcher : stream.by_id) {
    WatcherSlot& w = table_[watcher];
    if ((w.flags & kProgressNotify) == 0) continue;
    const Revision reached = position_of(watcher);
    if ((w.flags & kProgressDue) != 0 && may_report(w, reached) && !table_.is_full(stream))
      send_progress(stream, w.id, reached);
    w.flags |= kProgressDue;
  }
  arm_progress(stream);
  metrics_.progress_seconds.observe(env::in_seconds(executor_.now() - began));
}

void WatchHub::send_progress(Stream& stream, int64_t id, Revision revision) {
  std::string response;
  options_.append_header(response, revision + (mutant("mvcc.watch_progress_before_events") ? 1 : 0));
  wire::Writer(response).put_nonzero_int64(watch_field::kWatchId, id);
  stream.sink.send(std::move(response), {});
}

void WatchHub::request_progress(Stream& stream) {
  if (stream.by_id.empty()) return;                           // TRP-17
  const std::shared_ptr<mvcc::Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr) return;
  // The client may know this revision from another request and wait until the watch reaches it.
  if (stream.progress_at == 0) progress_wanted_.push_back(stream.index);
  // A watcher that lags would never reach a target that each request moves.
  if (stream.progress_at == 0 || stream.behind.empty()) stream.progress_at = store->current_revision().value;
  respond_to_progress();
}

// Responds to the progress requests whose revision was reached (WAT-17).
void WatchHub::respond_to_progress() {
  if (progress_wanted_.empty() || fanout_ != nullptr) return;
  std::erase_if(progress_wanted_, [&](uint32_t index) {
    Stream& stream = table_.stream(index);
    // A watcher whose previous values are on the disk is behind after each event, where etcd's would count as up to
    // date. With several watchers, an earlier revision would make the others resume before their last events.
    const bool lags = stream.by_id.size() == 1 && !stream.behind.empty() && !table_.is_full(stream) &&
                      (table_[*stream.by_id.begin()].flags & kPrevKv) != 0;
    const Revision reached = lags ? Revision(stream.behind.begin()->first - 1) : position();
    if (stream.progress_at > reached.value && !mutant("mvcc.watch_progress_before_events")) return false;
    stream.progress_at = 0;
    if (!lags && (!stream.behind.empty() || table_.is_full(stream))) return true;
    if (stream.by_id.size() != stream.compacted && !starts_later(stream, reached))
      send_progress(stream, kInvalidWatchId, reached);
    return true;
  });
}

void WatchHub::end_turn() {
  retain_revisions();
  const auto watchers = static_cast<int64_t>(table_.size());
  const auto slow = static_cast<int64_t>(table_.behind());
  if (watchers != reported_watchers_)
    metrics_.watchers.add(static_cast<double>(watchers - std::exchange(reported_watchers_, watchers)));
  if (slow != reported_slow_)
    metrics_.slow_watchers.add(static_cast<double>(slow - std::exchange(reported_slow_, slow)));
  if (const size_t events = sender_.take_events_sent(); events != 0) metrics_.events.add(static_cast<double>(events));
}

}  // namespace holdfast::watch
