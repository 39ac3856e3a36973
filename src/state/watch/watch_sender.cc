#include "watch/watch_sender.h"

#include <algorithm>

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
      options_(parts.options) {}

void WatchSender::collect(const WatchEvents& events, uint32_t event) {
  if (has_too_many_matches()) return;
  const Revision revision = events.revision_of(event);
  const uint16_t unwanted = events[event].deleted ? kNoDelete : kNoPut;
  table_.synced().match(events.key(events[event]), [&](const WatchMatcher::Item* items, size_t count) {
    matches_left_ -= static_cast<int64_t>(count);
    if (has_too_many_matches()) return false;
    for (size_t i = 0; i < count; ++i) {
      const WatcherSlot& w = table_[items[i]];
      if (w.min_revision <= revision.value && (w.flags & unwanted) == 0) hits_.push_back({items[i], event});
    }
    return true;
  });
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
    offer(watcher, list_, responses);
  }
  const double seconds = env::in_seconds(executor_.now() - began);
  metrics_.events_seconds.observe(seconds);
  if (events_sent_ != sent_before)
    metrics_.seconds_per_event.observe(seconds / static_cast<double>(events_sent_ - sent_before));
}

void WatchSender::offer(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses) {
  const WatcherSlot& w = table_[watcher];
  const PreviousPairs previous = (w.flags & kPrevKv) != 0 ? PreviousPairs::yes : PreviousPairs::no;
  if (!table_.takes_new_events(table_.stream_of(w))) {
    coverage_probe<"watch.outbox_full">();
    if (mutant("mvcc.watch_forgets_what_was_full")) return;
  } else if ((w.flags & kStartsAtCompaction) == 0 && responses.can_build(list, previous)) {
    return send(watcher, list, responses, previous);
  }
  table_.continue_at(watcher, responses.events().revision_of(list.front()));
}

void WatchSender::send(uint32_t watcher, const LargeWatchResponse& response) {
  WatcherSlot& w = table_[watcher];
  response.send([&](std::unique_ptr<Pieces> message) { table_.stream_of(w).sink.send_pieces(std::move(message)); });
  w.flags &= ~kProgressDue;
  events_sent_ += response.events();
}

void WatchSender::send(uint32_t watcher, std::span<const uint32_t> list, WatchResponses& responses,
                       PreviousPairs previous) {
  WatcherSlot& w = table_[watcher];
  WatchStream& stream = table_.stream_of(w);
  std::string head;
  wire::Writer(head).put_nonzero_int64(watch_field::kWatchId, w.id);
  SharedBytes body = responses.body(list, previous);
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
}

absl::StatusOr<std::string> WatchSender::find_pair(std::string_view key, Revision at) {
  const std::shared_ptr<mvcc::Store> store = feed_.store();  // shared with its other readers
  std::string found;
  if (store == nullptr) return found;
  limits::StopToken stop(limits::kOwnRequest);
  stop.forbid_blocking();
  const auto read = store->read_retained().visit(key, {}, {.revision = at, .stop = &stop},
                                                 [&](const mvcc::KeyValueView& pair) { found.assign(pair.encoded); });
  if (!read.ok() && !is(read.status(), EtcdError::compacted)) return read.status();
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

}  // namespace holdfast::watch
