// Sends events to the watchers of a WatchHub: live changes from the feed to the synced ones, and past changes from the
// store to those that are behind.
#include <algorithm>

#include "base/check.h"
#include "base/errors.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "mvcc/watch_hub.h"
#include "mvcc/watch_pieces.h"

namespace holdfast::mvcc {

// The live events of a WatchHub: changes from the feed go to the synced watchers.

void WatchHub::subscribe() {
  inbox_ = std::make_shared<WatchInbox>(  // shared with the feed
      thresholds().watch_inbox_bytes,
      [weak = weak_from_this(), &executor = executor_] {
        executor.post([weak] {
          if (auto hub = weak.lock()) hub->run_live();
        });
      },
      feed_->pending_events());
  position_ = feed_->subscribe(inbox_);
}

void WatchHub::unsubscribe() {
  if (inbox_ == nullptr) return;
  feed_->unsubscribe(inbox_);
  inbox_ = nullptr;
  batch_ = nullptr;
  scan_next_ = {};
  fanouts_ = {};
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
  if (fanouts_[synced_] != nullptr) {
    continue_fanout(synced_);
    answer_progress();
    report_metrics();
    return post_live();
  }
  if (scan_is_finishing()) {
    mark<"mvcc.live_events_wait_for_scan">();
    return post_live();
  }
  turn_bytes_ = 0;
  matches_left_ = static_cast<int64_t>(thresholds().watch_turn_matches);
  WatchInbox::Next next;
  while (inbox_ != nullptr) {
    if (batch_ == nullptr) {
      if (!inbox_->take(next)) break;
      if (next.missed_to) fall_behind(*next.missed_to);
      batch_ = std::move(next.events);
      batch_at_ = 0;
      if (batch_ == nullptr) continue;
    }
    if (batch_at_ == batch_->revisions().size()) {
      batch_ = nullptr;
      continue;
    }
    tell_next();
    if (turn_bytes_ >= thresholds().watch_turn_bytes || has_too_many_matches()) {
      mark<"mvcc.watch_turn_used_up">();
      post_live();
      break;
    }
  }
  report_metrics();
}

// Sends the next revisions of batch_: as many as fit into this turn, but at least one. A response's header has the
// revision of its last event, so clients see no difference from separate responses.
void WatchHub::tell_next() {
  const WatchEvents& events = *batch_;
  const std::vector<WatchEvents::OfRevision>& revisions = events.revisions();
  const size_t stop = std::min(revisions.size(), batch_at_ + thresholds().watch_response_revisions);
  size_t first = revisions[batch_at_].first;
  size_t end = first;
  size_t bytes = turn_bytes_;
  Revision reached = position_;
  hits_.clear();
  while (batch_at_ < stop && bytes < thresholds().watch_turn_bytes) {
    const WatchEvents::OfRevision& of = revisions[batch_at_++];
    end = of.first + of.count;
    if (of.revision <= position_) {
      first = end;
      continue;
    }
    reached = of.revision;
    if (groups_[synced_].size() == 0) continue;
    for (size_t i = of.first; i < end; ++i) {
      const size_t before = hits_.size();
      collect(groups_[synced_], events.key(events[i]), events[i].deleted, of.revision, static_cast<uint32_t>(i));
      bytes += (has_too_many_matches() ? 1 : hits_.size() - before) * events[i].body_size;
    }
  }
  if (has_too_many_matches()) {
    mark<"mvcc.live_fanout">();
    fanouts_[synced_] = std::make_unique<Fanout>(*this, batch_, first, end - first);
  } else if (!hits_.empty()) {
    if (end - first > 1) std::sort(hits_.begin(), hits_.end());
    tell_hits(events, first, end - first, [&](std::string& out, std::span<const uint32_t> list) {
      options_.append_header(out, events.revision_of(list.back()));
    });
  }
  position_ = reached;
  answer_progress();
}

// Adds the watchers that want this event to hits_. Returns false if there are none. After too many matches, it adds
// nothing and returns true.
bool WatchHub::collect(const WatchMatcher& matcher, std::string_view key, bool deleted, Revision revision,
                       uint32_t event) {
  if (has_too_many_matches()) return true;
  const size_t before = hits_.size();
  const uint16_t unwanted = deleted ? kNoDelete : kNoPut;
  matcher.match(key, [&](const WatchMatcher::Item* items, size_t count) {
    matches_left_ -= static_cast<int64_t>(count);
    if (has_too_many_matches()) return false;
    for (size_t i = 0; i < count; ++i) {
      const Watcher& w = watchers_[items[i]];
      if (w.min_revision <= revision.value && (w.flags & unwanted) == 0) hits_.push_back({items[i], event});
    }
    return true;
  });
  return hits_.size() != before || has_too_many_matches();
}

// Sends the events in hits_, which must be ordered by watcher. A watcher gets all its events in one response. If its
// stream's outbox is full, it gets none of them now and is parked.
void WatchHub::tell_hits(const WatchEvents& events, size_t first, size_t count, WatchResponses::Header header) {
  const env::Instant began = executor_.now();
  const size_t sent_before = events_sent_;
  WatchResponses responses(
      events, first, count, header, [this](std::string_view key, Revision at) { return find_pair(key, at); },
      thresholds());
  for (size_t i = 0; i < hits_.size();) {
    const uint32_t watcher = hits_[i].watcher;
    list_.clear();
    for (; i < hits_.size() && hits_[i].watcher == watcher; ++i) list_.push_back(hits_[i].event);
    if (!tell(watcher, list_, responses) && !mutant("mvcc.watch_forgets_what_was_full"))
      park(watcher, events.revision_of(list_.front()));
  }
  const double seconds = std::chrono::duration<double>(executor_.now() - began).count();
  metrics_.events_seconds.observe(seconds);
  if (events_sent_ != sent_before)
    metrics_.seconds_per_event.observe(seconds / static_cast<double>(events_sent_ - sent_before));
}

// Sends events to one watcher. Returns false if its stream's outbox is full.
bool WatchHub::tell(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses) {
  Watcher& w = watchers_[watcher];
  Stream& stream = stream_of(w);
  if (is_full(stream)) return false;
  const PreviousPairs previous = (w.flags & kPrevKv) != 0 ? PreviousPairs::yes : PreviousPairs::no;
  if (responses.is_large(list, previous) && stream.sink.takes_pieces()) {
    mark<"mvcc.large_response_of_events">();
    const WatchEvents& events = responses.events();
    start_large_response(watcher, events.revision_of(list.front()), events.revision_of(list.back()));
    return true;
  }
  std::string head;
  wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
  SharedBytes body = responses.body(list, previous);
  turn_bytes_ += head.size() + body.size();
  if ((w.flags & kFragment) != 0 && list.size() > 1 && head.size() + body.size() >= options_.fragment_bytes_max) {
    mark<"mvcc.response_in_fragments">();
    responses.fragments(list, previous, head.size(), options_.fragment_bytes_max,
                        [&](SharedBytes piece) { stream.sink.send(head, std::move(piece)); });
  } else {
    stream.sink.send(std::move(head), std::move(body));
  }
  w.flags &= ~kProgressDue;
  events_sent_ += list.size();
  return true;
}

std::string WatchHub::find_pair(std::string_view key, Revision at) {
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  std::string found;
  if (store == nullptr) return found;
  ReadTxn txn = store->read();
  (void)txn.visit(key, {}, {.revision = at}, [&](const KeyValueView& pair) { found.assign(pair.encoded); });
  return found;
}

// Handles the changes after position_ up to `to`, which the feed has dropped: all synced watchers start a scan there
// together.
void WatchHub::fall_behind(Revision to) {
  if (to <= position_) return;
  if (groups_[synced_].size() > 0) {
    if (const std::optional<uint8_t> free = free_scan_group()) {
      mark<"mvcc.synced_watchers_fall_behind">();
      scan_next_[synced_] = position_.value + 1;
      synced_ = *free;
    } else {
      // All scans are in use: each watcher waits for one on its own.
      mark<"mvcc.all_scans_in_use">();
      std::vector<uint32_t> behind;
      groups_[synced_].for_each([&](std::string_view, std::string_view, uint32_t watcher) {
        if (watchers_[watcher].min_revision <= to.value) behind.push_back(watcher);
      });
      for (const uint32_t watcher : behind) {
        watchers_[watcher].min_revision = std::max(watchers_[watcher].min_revision, position_.value + 1);
        wait_for_scan(watcher);
      }
    }
    post_scans();
  }
  position_ = to;
  answer_progress();
}

// The fan-outs of a WatchHub. A list of all matches could have billions of entries, so each watcher looks up its own
// events instead.

WatchHub::Fanout::Fanout(WatchHub& hub, std::shared_ptr<const WatchEvents> batch, size_t first, size_t count)
    : events(std::move(batch)),
      from(events->revision_of(first)),
      to(events->revision_of(first + count - 1)),
      by_key(*events, first, count),
      header([&hub](std::string& out, std::span<const uint32_t>) { hub.options_.append_header(out, hub.position_); }),
      responses(
          *events, first, count, header, [&hub](std::string_view key, Revision at) { return hub.find_pair(key, at); },
          hub.thresholds()) {}

// Returns true while a scan's fan-out ends at position_. Live events wait for it, or the scan might never catch up.
bool WatchHub::scan_is_finishing() const {
  for (uint8_t group = 0; group < kIdle; ++group)
    if (fanouts_[group] != nullptr && scan_next_[group] > position_.value) return true;
  return false;
}

// Serves the group's next watchers, and ends the fan-out after the last.
void WatchHub::continue_fanout(uint8_t group) {
  constexpr size_t kLookupCost = 8;  // in matches
  Fanout& fanout = *fanouts_[group];
  turn_bytes_ = 0;
  for (size_t cost = 0; fanout.next_watcher < watchers_.size(); ++fanout.next_watcher, ++cost) {
    if (cost >= thresholds().watch_turn_matches || turn_bytes_ >= thresholds().watch_turn_bytes) return;
    if (watchers_[fanout.next_watcher].group == group) cost += kLookupCost + fan_out_to(fanout.next_watcher, fanout);
  }
  fanouts_[group] = nullptr;
}

// Returns the number of events that it has looked at.
size_t WatchHub::fan_out_to(uint32_t watcher, Fanout& fanout) {
  const Watcher& w = watchers_[watcher];
  const Revision from = std::max(fanout.from, Revision(w.min_revision));
  if (from > fanout.to) return 0;
  const auto [key, end] = groups_[w.group].range_at(w.place);
  std::span<const uint32_t> puts, deletes;
  if ((w.flags & kNoPut) == 0) puts = fanout.by_key.puts(key, end);
  if ((w.flags & kNoDelete) == 0) deletes = fanout.by_key.deletes(key, end);
  if (puts.empty() && deletes.empty()) return 0;
  if (is_busy(stream_of(w))) {
    mark<"mvcc.fanout_to_busy_stream">();
    park(watcher, from);
    return 0;
  }
  list_.assign(puts.begin(), puts.end());
  list_.insert(list_.end(), deletes.begin(), deletes.end());
  std::erase_if(list_, [&](uint32_t event) { return fanout.events->revision_of(event) < from; });
  if (!std::ranges::is_sorted(list_)) std::ranges::sort(list_);
  if (!list_.empty()) tell(watcher, list_, fanout.responses);
  return puts.size() + deletes.size();
}

// The scans of a WatchHub: they send past changes from the store to watchers that are behind.

namespace {

// This many matches of each event don't count towards the matches of a turn. A fan-out holds a whole revision in
// memory, so a few watchers should get a large one in pieces instead.
constexpr int64_t kFewWatchers = 4;

}  // namespace

void WatchHub::post_scans() {
  if (std::exchange(scans_posted_, true)) return;
  executor_.post([weak = weak_from_this()] {
    auto hub = weak.lock();
    if (hub == nullptr) return;
    hub->scans_posted_ = false;
    hub->run_scans();
  });
}

// Runs one slice of each scan, then lets other tasks of the event loop run.
void WatchHub::run_scans() {
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr) return;
  if (!large_.empty()) continue_large_response();
  unpark_some();
  while (start_scan()) {
  }
  bool any = false;
  const bool live_waits = scan_is_finishing();  // new slices could keep it waiting
  for (uint8_t group = 0; group < kIdle; ++group) {
    if (scan_next_[group] == 0) continue;
    if (!live_waits || fanouts_[group] != nullptr) run_slice(group, *store);
    any = true;
  }
  if (any || !large_.empty() || !drained_.empty()) post_scans();
  report_metrics();
}

std::optional<uint8_t> WatchHub::free_scan_group() const {
  for (uint8_t group = 0; group <= options_.scans_max; ++group)  // one more, for the synced watchers
    if (group != synced_ && scan_next_[group] == 0) return group;
  return std::nullopt;
}

// Starts a scan at the watcher that is furthest behind, unless another scan will get there anyway. It takes in the
// other watchers when it reaches their revisions. Watchers that are nearly up to date get a scan first, so that they
// don't wait for a long one. Returns false if no scan was started.
bool WatchHub::start_scan() {
  if (waiting_.empty()) return false;
  const std::optional<uint8_t> free = free_scan_group();
  if (!free) return false;
  const auto is_coming = [&](int64_t revision, int64_t from) {
    for (const int64_t next : scan_next_)
      if (next != 0 && next >= from && next <= revision) return true;
    return false;
  };
  const int64_t nearly_there = position_.value - static_cast<int64_t>(thresholds().watch_near_revisions);
  int64_t start = 0;
  if (const int64_t last = waiting_.rbegin()->first; last >= nearly_there && !is_coming(last, nearly_there)) {
    start = waiting_.lower_bound({nearly_there, 0})->first;
  } else if (const int64_t first = waiting_.begin()->first; !is_coming(first, 0)) {
    mark<"mvcc.long_scan">();
    start = first;
  } else {
    return false;
  }
  scan_next_[*free] = std::max<int64_t>(start, 1);
  return true;
}

// Adds the waiting watchers that start between the scan's next revision and `last` to the scan. Returns false if some
// are left for the next turn.
bool WatchHub::admit(uint8_t group, int64_t last) {
  auto at = waiting_.lower_bound({scan_next_[group], 0});
  for (size_t moves = 0; at != waiting_.end() && at->first <= last; ++moves) {
    if (moves == thresholds().watch_turn_moves) {
      mark<"mvcc.scan_admits_in_turns">();
      return false;
    }
    const uint32_t watcher = at->second;
    at = waiting_.erase(at);
    watchers_[watcher].flags &= ~kWaiting;
    move(watcher, group);
  }
  return true;
}

void WatchHub::run_slice(uint8_t group, Store& store) {
  if (fanouts_[group] != nullptr) {
    continue_fanout(group);
    if (fanouts_[group] == nullptr && scan_next_[group] > position_.value) finish_scan(group);
    return;
  }
  const int64_t from = scan_next_[group];
  const int64_t to = std::min(from + static_cast<int64_t>(thresholds().watch_response_revisions) - 1, position_.value);
  if (!admit(group, to)) return;
  if (groups_[group].size() == 0) {
    scan_next_[group] = 0;
    return;
  }
  if (from > to) return finish_scan(group);

  WatchEvents events;
  hits_.clear();
  matches_left_ = static_cast<int64_t>(thresholds().watch_turn_matches);
  int64_t reached = to;
  size_t records = 0;
  Revision last;
  size_t large_bytes = 4 * thresholds().watch_slice_bytes;
  std::vector<Hit> large;
  const absl::Status status = store.visit_changes(Revision(from), Revision(to), [&](const Change& change) {
    const Revision revision(change.revision.main);
    if (revision != last &&
        (records >= thresholds().watch_slice_records || events.memory_bytes() >= thresholds().watch_slice_bytes)) {
      mark<"mvcc.scan_slice_full">();
      reached = revision.value - 1;
      return false;
    }
    if (events.memory_bytes() >= large_bytes && !has_too_many_matches()) {
      large = find_large_responses(events);
      if (!large.empty()) return false;
      large_bytes *= 2;
    }
    last = revision;
    ++records;
    const int64_t matches_before = matches_left_;
    if (collect(groups_[group], change.pair.key, change.deleted, revision, static_cast<uint32_t>(events.size())))
      events.add(change);
    if (!has_too_many_matches()) matches_left_ += std::min<int64_t>(kFewWatchers, matches_before - matches_left_);
    return true;
  });
  if (is(status, EtcdError::compacted)) return cancel_compacted(group, store.compacted_revision());
  CHECK(status.ok(), "{}", message(status));
  for (const Hit& first : large) start_large_response(first.watcher, events.revision_of(first.event), last);
  if (!large.empty()) {
    mark<"mvcc.large_revision_in_scan">();
    return;  // the slice is repeated for the other watchers
  }
  scan_next_[group] = reached + (mutant("mvcc.watch_reads_a_revision_twice") ? 0 : 1);
  if (has_too_many_matches()) {
    mark<"mvcc.scan_fanout">();
    const size_t count = events.size();
    fanouts_[group] = std::make_unique<Fanout>(*this, std::make_shared<WatchEvents>(std::move(events)), 0, count);
    return;
  }
  if (!hits_.empty()) {
    std::sort(hits_.begin(), hits_.end());
    tell_hits(events, 0, events.size(),
              [&](std::string& out, std::span<const uint32_t>) { options_.append_header(out, position_); });
  }
  if (scan_next_[group] > position_.value) finish_scan(group);
}

// Ends a scan: its watchers have received everything up to position_, so they are synced. Merges the two groups by
// moving the smaller one.
void WatchHub::finish_scan(uint8_t group) {
  if (fanouts_[synced_] != nullptr) return;  // the next slice tries again
  scan_next_[group] = 0;
  uint8_t smaller = group;
  if (groups_[group].size() > groups_[synced_].size()) {
    mark<"mvcc.scan_becomes_synced_group">();
    smaller = synced_;
    synced_ = group;
  }
  std::vector<uint32_t> members;
  members.reserve(groups_[smaller].size());
  groups_[smaller].for_each([&](std::string_view, std::string_view, uint32_t watcher) { members.push_back(watcher); });
  for (const uint32_t watcher : members) move(watcher, synced_);
}

void WatchHub::cancel_compacted(uint8_t group, Revision compacted) {
  std::vector<uint32_t> lost;
  groups_[group].for_each([&](std::string_view, std::string_view, uint32_t watcher) {
    if (std::max(watchers_[watcher].min_revision, scan_next_[group]) < compacted.value) lost.push_back(watcher);
  });
  for (const uint32_t watcher : lost) cancel_compacted(watcher, compacted);
  scan_next_[group] = compacted.value;
}

// Cancels a watcher whose next revision was compacted. The response header has revision 0 (WAT-11, TRP-16).
void WatchHub::cancel_compacted(uint32_t watcher, Revision compacted) {
  Watcher& w = watchers_[watcher];
  Stream& stream = stream_of(w);
  take_out(watcher);
  mark<"mvcc.watcher_compacted">();
  w.flags |= kCompacted;
  ++compacted_count_;
  ++stream.compacted;
  std::string fields;
  wire::Writer writer(fields);
  writer.put_bool(watch_field::kCanceled, true);
  writer.put_int64(watch_field::kCompactRevision, compacted.value);
  send_control(stream, Revision(0), w.id, fields);
}

// The large responses of a WatchHub: they are measured in turns, and then sent in pieces.

std::vector<WatchHub::Hit> WatchHub::find_large_responses(const WatchEvents& events) {
  std::sort(hits_.begin(), hits_.end());
  std::vector<Hit> large;
  for (size_t i = 0; i < hits_.size();) {
    const Hit first = hits_[i];
    size_t bytes = 0;
    for (; i < hits_.size() && hits_[i].watcher == first.watcher; ++i)
      bytes += sizeof(WatchEvents::Event) + events[hits_[i].event].body_size;
    if (bytes >= thresholds().watch_slice_bytes && stream_of(watchers_[first.watcher]).sink.takes_pieces())
      large.push_back(first);
  }
  return large;
}

// Takes the watcher out of its group. It must have received everything before `from`.
void WatchHub::start_large_response(uint32_t watcher, Revision from, Revision to) {
  Watcher& w = watchers_[watcher];
  const std::shared_ptr<Store> store = feed_->store();  // shared with its other readers
  if (store == nullptr || is_busy(stream_of(w))) return park(watcher, from);
  ReadTxn txn = store->read();
  if (from < txn.compacted_revision()) return cancel_compacted(watcher, txn.compacted_revision());
  if (from == txn.compacted_revision()) mark<"mvcc.large_response_at_compacted_revision">();
  move(watcher, kIdle);
  w.min_revision = from.value;
  const WatchMatcher::Range range = groups_[kIdle].range_at(w.place);
  LargeWatchResponse::Selection selection{
      .pin = txn.pin(std::max(from - 1, txn.compacted_revision())),
      .from = from,
      .to = to,
      .key = std::string(range.key),
      .end = std::string(range.end),
      .no_put = (w.flags & kNoPut) != 0,
      .no_delete = (w.flags & kNoDelete) != 0,
      .previous = (w.flags & kPrevKv) != 0 ? PreviousPairs::yes : PreviousPairs::no};
  std::string head;
  options_.append_header(head, std::max(position_, to));
  wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
  const size_t fragment_bytes_max = (w.flags & kFragment) != 0 ? options_.fragment_bytes_max : SIZE_MAX;
  large_[watcher] = std::make_unique<LargeWatchResponse>(std::move(selection), std::move(head), fragment_bytes_max);
  stream_of(w).measuring = true;
  post_scans();
}

void WatchHub::end_measuring(Stream& stream) {
  stream.measuring = false;
  on_drained(stream);
}

void WatchHub::continue_large_response() {
  auto turn = large_.upper_bound(large_turn_);
  if (turn == large_.end()) turn = large_.begin();
  const uint32_t watcher = large_turn_ = turn->first;
  const absl::StatusOr<bool> measured = turn->second->measure();
  if (measured.ok() && !*measured) return mark<"mvcc.large_response_measured_in_turns">();
  const std::unique_ptr<LargeWatchResponse> response = std::move(turn->second);
  large_.erase(turn);
  end_measuring(stream_of(watchers_[watcher]));
  // The pin was revoked: a scan finds out whether the events still exist.
  if (absl::IsUnavailable(measured.status())) return wait_for_scan(watcher);
  CHECK(measured.ok(), "the store is damaged: {}", message(measured.status()));

  Watcher& w = watchers_[watcher];
  Stream& stream = stream_of(w);
  response->send([&](std::unique_ptr<Pieces> message) { stream.sink.send_pieces(std::move(message)); });
  events_sent_ += response->events();
  // The watcher's start is behind it now, so min_revision must not hold back its progress notifications.
  w.flags &= ~(kProgressDue | kStartsAt);
  stream.starting_later.erase(watcher);
  w.min_revision = response->last_revision().value + 1;
  if (w.min_revision <= position_.value) return wait_for_scan(watcher);
  move(watcher, synced_);
}

}  // namespace holdfast::mvcc
