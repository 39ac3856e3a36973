#include "watch/watcher_table.h"

#include <algorithm>

#include "base/coverage_probe.h"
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
  if (stream.in_drained) std::erase(drained_, index);
  free_streams_.push_back(index);
  streams_[index] = nullptr;
}

void WatcherTable::on_drained(WatchStream& stream) {
  if (is_busy(stream) || stream.parked.empty() || stream.in_drained) return;
  stream.in_drained = true;
  drained_.push_back(stream.index);
  wake_();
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
  if (w.min_revision > position_.value) {
    put_in(watcher, synced_, watch.key, watch.end);
  } else {
    put_in(watcher, kIdle, watch.key, watch.end);
    wait_for_scan(watcher);
  }
  return watcher;
}

void WatcherTable::remove(uint32_t watcher) {
  WatcherSlot& w = watchers_[watcher];
  WatchStream& stream = stream_of(w);
  if ((w.flags & kCompacted) != 0) {
    --compacted_count_;
    --stream.compacted;
  } else {
    if ((w.flags & kWaiting) != 0) {
      waiting_.erase({w.min_revision, watcher});
    } else if (w.group == kIdle) {
      stream.parked.erase({w.min_revision, watcher});
    }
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
  ++compacted_count_;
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

void WatcherTable::put_in(uint32_t watcher, uint8_t group, std::string_view key, std::string_view end) {
  WatcherSlot& w = watchers_[watcher];
  w.place = groups_[group].add(key, end, watcher);
  w.group = group;
  ++stream_of(w).in_group[group];
}

void WatcherTable::take_out(uint32_t watcher) {
  WatcherSlot& w = watchers_[watcher];
  const WatchMatcher::Range range = groups_[w.group].range_at(w.place);
  stream_of(w).key_bytes -= range.key.size() + range.end.size();
  const WatchMatcher::Moved moved = groups_[w.group].remove(w.place);
  if (moved.any) watchers_[moved.item].place = moved.place;
  --stream_of(w).in_group[w.group];
  w.group = kNoGroup;
}

void WatcherTable::move(uint32_t watcher, uint8_t group) {
  WatcherSlot& w = watchers_[watcher];
  if (w.group == group) return;
  const uint8_t from = w.group;
  const WatchMatcher::Place place = w.place;
  const WatchMatcher::Range range = groups_[from].range_at(place);
  put_in(watcher, group, range.key, range.end);
  const WatchMatcher::Moved moved = groups_[from].remove(place);
  if (moved.any) watchers_[moved.item].place = moved.place;
  --stream_of(w).in_group[from];
}

void WatcherTable::wait_for_scan(uint32_t watcher) {
  move(watcher, kIdle);
  WatcherSlot& w = watchers_[watcher];
  waiting_.insert({w.min_revision, watcher});
  w.flags |= kWaiting;
}

void WatcherTable::park(uint32_t watcher, Revision resume) {
  coverage_probe<"watch.watcher_parked">();
  move(watcher, kIdle);
  WatcherSlot& w = watchers_[watcher];
  w.min_revision = resume.value;
  stream_of(w).parked.insert({w.min_revision, watcher});
}

void WatcherTable::unpark_some() {
  for (size_t moves = 0; moves < thresholds_.watch_turn_moves && !drained_.empty(); drained_.pop_front()) {
    WatchStream& stream = *streams_[drained_.front()];
    stream.in_drained = false;
    if (is_busy(stream)) continue;
    for (; moves < thresholds_.watch_turn_moves && !stream.parked.empty(); ++moves) {
      wait_for_scan(stream.parked.begin()->second);
      stream.parked.erase(stream.parked.begin());
    }
    on_drained(stream);
  }
}

bool WatcherTable::admit(uint8_t group, int64_t first, int64_t last) {
  auto at = waiting_.lower_bound({first, 0});
  for (size_t moves = 0; at != waiting_.end() && at->first <= last; ++moves) {
    if (moves == thresholds_.watch_turn_moves) {
      coverage_probe<"watch.scan_admits_in_turns">();
      return false;
    }
    const uint32_t watcher = at->second;
    at = waiting_.erase(at);
    watchers_[watcher].flags &= ~kWaiting;
    move(watcher, group);
  }
  return true;
}

}  // namespace holdfast::watch
