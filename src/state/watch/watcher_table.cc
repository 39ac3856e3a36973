#include "watch/watcher_table.h"

#include <algorithm>

#include "base/random.h"

namespace holdfast::watch {

WatchStream& WatcherTable::add_stream(WatchSink& sink, env::Duration progress_interval) {
  auto stream = std::make_unique<WatchStream>(sink, watchers_, progress_interval);
  if (free_streams_.empty()) {
    stream->index = static_cast<uint32_t>(streams_.size());
    streams_.emplace_back();
  } else {
    stream->index = free_streams_.back();
    free_streams_.pop_back();
  }
  std::unique_ptr<WatchStream>& slot = streams_[stream->index];
  slot = std::move(stream);
  return *slot;
}

void WatcherTable::remove_stream(WatchStream& stream) {
  const uint32_t index = stream.index;
  if (stream.is_queued) std::erase(queue_, index);
  free_streams_.push_back(index);
  streams_[index] = nullptr;
}

void WatcherTable::schedule(WatchStream& stream) {
  if (stream.is_queued || !can_catch_up(stream)) return;
  stream.is_queued = true;
  queue_.push_back(stream.index);
  wake_();
}

void WatcherTable::for_each_stream(absl::FunctionRef<void(WatchStream&)> visit) {
  for (const auto& stream : streams_)
    if (stream != nullptr) visit(*stream);
}

uint32_t WatcherTable::add(WatchStream& stream, const WatchOptions& watch, int64_t id, int64_t min_revision) {
  uint32_t watcher;
  if (free_watchers_.empty()) {
    watcher = static_cast<uint32_t>(watchers_.size());
    watchers_.emplace_back();
  } else {
    watcher = free_watchers_.back();
    free_watchers_.pop_back();
  }
  WatcherSlot& w = watchers_[watcher];
  w = WatcherSlot();
  w.id = id;
  w.stream = stream.index;
  const bool from_now = watch.start.value == 0;
  w.min_revision = min_revision;
  w.flags =
      static_cast<uint16_t>((watch.prev_kv ? kPrevKv : 0) | (watch.fragment ? kFragment : 0) |
                            (watch.progress_notify ? kProgressNotify | kProgressDue : 0) | (watch.no_put ? kNoPut : 0) |
                            (watch.no_delete ? kNoDelete : 0) | (from_now ? 0 : kStartsAt));
  stream.by_id.insert(watcher);
  if (!from_now && w.min_revision > position_.value) stream.starting_later.insert(watcher);
  ++watcher_count_;
  stream.key_bytes += watch.key.size() + watch.end.size();
  w.group = w.min_revision > position_.value ? kSynced : kBehind;
  w.place = groups_[w.group].add(watch.key, watch.end, watcher);
  if (w.group == kBehind) continue_at(watcher, Revision(min_revision));
  return watcher;
}

void WatcherTable::remove(uint32_t watcher) {
  WatcherSlot& w = watchers_[watcher];
  WatchStream& stream = stream_of(w);
  if ((w.flags & kCompacted) != 0) {
    --stream.compacted;
  } else {
    take_out(watcher);
  }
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

void WatcherTable::mark_compacted(uint32_t watcher) {
  take_out(watcher);
  watchers_[watcher].flags |= kCompacted;
  ++stream_of(watchers_[watcher]).compacted;
}

void WatcherTable::sample(size_t limit,
                          absl::FunctionRef<void(const WatcherSlot&, const WatchStream&, size_t)> visit) const {
  const auto report = [&](const WatcherSlot& w, size_t weight) {
    if (w.group != kNoGroup) visit(w, *streams_[w.stream], weight);  // otherwise free, or compacted
  };
  if (watcher_count_ <= limit) {  // watchers_ may have many more free slots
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

void WatcherTable::leave_group(uint8_t group, WatchMatcher::Place place) {
  const WatchMatcher::Moved moved = groups_[group].remove(place);
  if (moved.any) watchers_[moved.item].place = moved.place;
}

void WatcherTable::take_out(uint32_t watcher) {
  WatcherSlot& w = watchers_[watcher];
  const WatchMatcher::Range range = range_of(w);
  stream_of(w).key_bytes -= range.key.size() + range.end.size();
  stream_of(w).behind.erase({w.min_revision, watcher});
  leave_group(std::exchange(w.group, kNoGroup), w.place);
}

void WatcherTable::continue_at(uint32_t watcher, Revision next) {
  WatcherSlot& w = watchers_[watcher];
  WatchStream& stream = stream_of(w);
  if (stream.behind.empty()) stream.has_drained = true;  // its time begins now
  stream.behind.erase({w.min_revision, watcher});
  if (std::exchange(w.min_revision, next.value) != next.value) {
    // Its start has passed, so min_revision must not hold back its progress notifications.
    w.flags &= ~(kStartsAt | kStartsAtCompaction);
    stream.starting_later.erase(watcher);
  }
  if (const uint8_t group = next > position_ ? kSynced : kBehind; group != w.group) {
    const WatchMatcher::Range range = range_of(w);
    const WatchMatcher::Place before = std::exchange(w.place, groups_[group].add(range.key, range.end, watcher));
    leave_group(std::exchange(w.group, group), before);
  }
  if (w.group == kBehind) stream.behind.insert({w.min_revision, watcher});
  schedule(stream);
}

std::optional<uint32_t> WatcherTable::next_to_catch_up() {
  while (!queue_.empty()) {
    WatchStream& stream = *streams_[queue_.front()];
    queue_.pop_front();
    stream.is_queued = false;
    if (can_catch_up(stream)) return stream.behind.begin()->second;
  }
  return std::nullopt;
}

}  // namespace holdfast::watch
