#include "watch/watch_sender.h"

#include <algorithm>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "watch/watch_pieces.h"

namespace holdfast::watch {

namespace {

// A response that can't be read, which ends its stream.
class CorruptResponse final : public Pieces {
 public:
  size_t size() const override { return 1; }
  size_t memory_bytes() const override { return sizeof *this; }

 private:
  absl::Status produce(std::string&) override { return backend::corrupt_read_error(); }
};

}  // namespace

WatchSender::WatchSender(Parts parts)
    : table_(parts.table),
      feed_(parts.feed),
      executor_(parts.executor),
      metrics_(parts.metrics),
      options_(parts.options),
      wake_(std::move(parts.wake)) {}

WatchSender::~WatchSender() = default;

bool WatchSender::collect(const WatchMatcher& matcher, std::string_view key, bool deleted, Revision revision,
                          uint32_t event, int64_t free_matches) {
  if (has_too_many_matches()) return true;
  const size_t before = hits_.size();
  const int64_t matches_before = matches_left_;
  const uint16_t unwanted = deleted ? kNoDelete : kNoPut;
  matcher.match(key, [&](const WatchMatcher::Item* items, size_t count) {
    matches_left_ -= static_cast<int64_t>(count);
    if (has_too_many_matches()) return false;
    for (size_t i = 0; i < count; ++i) {
      const WatcherSlot& w = table_[items[i]];
      if (w.min_revision <= revision.value && (w.flags & unwanted) == 0) hits_.push_back({items[i], event});
    }
    return true;
  });
  if (!has_too_many_matches()) matches_left_ += std::min(free_matches, matches_before - matches_left_);
  return hits_.size() != before || has_too_many_matches();
}

void WatchSender::notify_hits(const WatchEvents& events, size_t first, size_t count, WatchResponses::Header header) {
  if (count > 1) std::sort(hits_.begin(), hits_.end());
  const env::Instant began = executor_.now();
  const size_t sent_before = events_sent_;
  WatchResponses responses(events, first, count, header, pair_finder(), options_.thresholds);
  for (size_t i = 0; i < hits_.size();) {
    const uint32_t watcher = hits_[i].watcher;
    list_.clear();
    for (; i < hits_.size() && hits_[i].watcher == watcher; ++i) list_.push_back(hits_[i].event);
    if (!tell(watcher, list_, responses) && !mutant("mvcc.watch_forgets_what_was_full"))
      table_.park(watcher, events.revision_of(list_.front()));
  }
  const double seconds = env::in_seconds(executor_.now() - began);
  metrics_.events_seconds.observe(seconds);
  if (events_sent_ != sent_before)
    metrics_.seconds_per_event.observe(seconds / static_cast<double>(events_sent_ - sent_before));
}

bool WatchSender::tell(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses) {
  WatcherSlot& w = table_[watcher];
  WatchStream& stream = table_.stream_of(w);
  if (!table_.takes_events(stream, w)) return false;
  const PreviousPairs previous = (w.flags & kPrevKv) != 0 ? PreviousPairs::yes : PreviousPairs::no;
  if (responses.is_large(list, previous) && stream.sink.takes_pieces()) {
    coverage_probe<"watch.large_response_of_events">();
    const WatchEvents& events = responses.events();
    start_large_response(watcher, events.revision_of(list.front()), events.revision_of(list.back()));
    return true;
  }
  std::string head;
  wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
  SharedBytes body = responses.body(list, previous);
  if (previous == PreviousPairs::yes && !responses.status().ok()) {
    end_for_corruption(watcher);
    return true;
  }
  turn_bytes_ += head.size() + body.size();
  if ((w.flags & kFragment) != 0 && list.size() > 1 && head.size() + body.size() >= options_.fragment_bytes_max) {
    coverage_probe<"watch.response_in_fragments">();
    responses.fragments(list, previous, head.size(), options_.fragment_bytes_max,
                        [&](SharedBytes piece) { stream.sink.send(head, std::move(piece)); });
  } else {
    stream.sink.send(std::move(head), std::move(body));
  }
  w.flags &= ~kProgressDue;
  events_sent_ += list.size();
  return true;
}

absl::StatusOr<std::string> WatchSender::find_pair(std::string_view key, Revision at) {
  const std::shared_ptr<mvcc::Store> store = feed_.store();  // shared with its other readers
  std::string found;
  if (store == nullptr) return found;
  mvcc::ReadTxn txn = store->read();
  (void)txn.visit(key, {}, {.revision = at}, [&](const mvcc::KeyValueView& pair) { found.assign(pair.encoded); });
  if (txn.has_seen_corruption()) return backend::corrupt_read_error();
  return found;
}

void WatchSender::send_control(WatchStream& stream, Revision revision, int64_t id, std::string_view fields) {
  const env::Instant began = executor_.now();
  std::string response;
  options_.append_header(response, revision);
  wire::Writer(response).put_nonzero_int64(watch_field::kWatchId, id);
  response.append(fields);
  stream.sink.send(std::move(response), {});
  metrics_.control_seconds.observe(env::in_seconds(executor_.now() - began));
}

void WatchSender::cancel_compacted(uint32_t watcher, Revision compacted) {
  WatcherSlot& w = table_[watcher];
  WatchStream& stream = table_.stream_of(w);
  table_.mark_compacted(watcher);
  coverage_probe<"watch.watcher_compacted">();
  std::string fields;
  wire::Writer writer(fields);
  writer.put_bool(watch_field::kCanceled, true);
  writer.put_int64(watch_field::kCompactRevision, compacted.value);
  send_control(stream, Revision(0), w.id, fields);
}

void WatchSender::end_for_corruption(uint32_t watcher) {
  table_.mark_compacted(watcher);  // so that it gets nothing more
  table_.stream_of(table_[watcher]).sink.send_pieces(std::make_unique<CorruptResponse>());
}

std::vector<WatchSender::Hit> WatchSender::find_large_responses(const WatchEvents& events) {
  std::sort(hits_.begin(), hits_.end());
  std::vector<Hit> large;
  for (size_t i = 0; i < hits_.size();) {
    const Hit first = hits_[i];
    size_t bytes = 0;
    for (; i < hits_.size() && hits_[i].watcher == first.watcher; ++i)
      bytes += sizeof(WatchEvents::Event) + events[hits_[i].event].body_size;
    if (bytes >= options_.thresholds.watch_slice_bytes && table_.stream_of(table_[first.watcher]).sink.takes_pieces())
      large.push_back(first);
  }
  return large;
}

void WatchSender::start_large_response(uint32_t watcher, Revision from, Revision to) {
  WatcherSlot& w = table_[watcher];
  const std::shared_ptr<mvcc::Store> store = feed_.store();  // shared with its other readers
  if (store == nullptr || table_.is_busy(table_.stream_of(w))) return table_.park(watcher, from);
  mvcc::ReadTxn txn = store->read();
  if (from < txn.compacted_revision()) return cancel_compacted(watcher, txn.compacted_revision());
  if (from == txn.compacted_revision()) coverage_probe<"watch.large_response_at_compacted_revision">();
  table_.move(watcher, kIdle);
  w.min_revision = from.value;
  const WatchMatcher::Range range = table_.range_of(w);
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
  options_.append_header(head, std::max(table_.position(), to));
  wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
  const size_t fragment_bytes_max = (w.flags & kFragment) != 0 ? options_.fragment_bytes_max : SIZE_MAX;
  large_[watcher] = std::make_unique<LargeWatchResponse>(std::move(selection), std::move(head), fragment_bytes_max);
  table_.stream_of(w).measuring = true;
  wake_();
}

void WatchSender::end_measuring(WatchStream& stream) {
  stream.measuring = false;
  table_.on_drained(stream);
}

void WatchSender::drop_large_response(uint32_t watcher) {
  if (large_.erase(watcher) != 0) end_measuring(table_.stream_of(table_[watcher]));
}

void WatchSender::continue_large_response() {
  auto turn = large_.upper_bound(large_turn_);
  if (turn == large_.end()) turn = large_.begin();
  const uint32_t watcher = large_turn_ = turn->first;
  const absl::StatusOr<bool> measured = turn->second->measure();
  if (measured.ok() && !*measured) return coverage_probe<"watch.large_response_measured_in_turns">();
  const std::unique_ptr<LargeWatchResponse> response = std::move(turn->second);
  large_.erase(turn);
  end_measuring(table_.stream_of(table_[watcher]));
  if (backend::is_corrupt_read(measured.status())) return end_for_corruption(watcher);
  // The pin was revoked: a scan finds out whether the events still exist.
  if (absl::IsUnavailable(measured.status())) return table_.wait_for_scan(watcher);
  CHECK(measured.ok(), "{}", message(measured.status()));

  WatcherSlot& w = table_[watcher];
  WatchStream& stream = table_.stream_of(w);
  response->send([&](std::unique_ptr<Pieces> message) { stream.sink.send_pieces(std::move(message)); });
  events_sent_ += response->events();
  // The watcher's start is behind it now, so min_revision must not hold back its progress notifications.
  w.flags &= ~(kProgressDue | kStartsAt);
  stream.starting_later.erase(watcher);
  w.min_revision = response->last_revision().value + 1;
  if (w.min_revision <= table_.position().value) return table_.wait_for_scan(watcher);
  table_.move(watcher, table_.synced());
}

}  // namespace holdfast::watch
