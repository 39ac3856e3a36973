#include "watch/watch_scans.h"

#include <algorithm>
#include <vector>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"

namespace holdfast::watch {

namespace {

// This many matches of each event don't count towards the matches of a turn. A fan-out holds a whole revision in
// memory, so a few watchers should get a large one in pieces instead.
constexpr int64_t kFewWatchers = 4;

}  // namespace

bool WatchScans::run(mvcc::Store& store, Joining joining) {
  while (start_scan()) {
  }
  bool any = false;
  const bool live_waits = is_finishing();  // new slices could keep it waiting
  for (uint8_t group = 0; group < kIdle; ++group) {
    if (scan_next_[group] == 0) continue;
    any = true;
    if (live_waits && fanouts_[group] == nullptr) continue;
    if (run_slice(group, store) && joining == Joining::allowed) finish_scan(group);
  }
  return any;
}

void WatchScans::take_over_synced(Revision to) {
  if (const std::optional<uint8_t> free = free_group()) {
    coverage_probe<"watch.synced_watchers_fall_behind">();
    scan_next_[table_.synced()] = table_.position().value + 1;
    return table_.set_synced(*free);
  }
  // All scans are in use: each watcher waits for one on its own.
  coverage_probe<"watch.all_scans_in_use">();
  std::vector<uint32_t> behind;
  table_.group(table_.synced()).for_each([&](std::string_view, std::string_view, uint32_t watcher) {
    if (table_[watcher].min_revision <= to.value) behind.push_back(watcher);
  });
  for (const uint32_t watcher : behind) {
    table_[watcher].min_revision = std::max(table_[watcher].min_revision, table_.position().value + 1);
    table_.wait_for_scan(watcher);
  }
}

bool WatchScans::is_finishing() const {
  for (uint8_t group = 0; group < kIdle; ++group)
    if (fanouts_[group] != nullptr && scan_next_[group] > table_.position().value) return true;
  return false;
}

std::optional<uint8_t> WatchScans::free_group() const {
  const auto scans_max = static_cast<uint8_t>(options_.scans_max);
  for (uint8_t group = 0; group <= scans_max; ++group)  // one more, for the synced watchers
    if (group != table_.synced() && scan_next_[group] == 0) return group;
  return std::nullopt;
}

// Starts a scan at the watcher that is furthest behind, unless another scan will get there anyway. It takes in the
// other watchers when it reaches their revisions. Watchers that are nearly up to date get a scan first, so that they
// don't wait for a long one. Returns false if no scan was started.
bool WatchScans::start_scan() {
  const auto& waiting = table_.waiting();
  if (waiting.empty()) return false;
  const std::optional<uint8_t> free = free_group();
  if (!free) return false;
  const auto is_coming = [&](int64_t revision, int64_t from) {
    for (const int64_t next : scan_next_)
      if (next != 0 && next >= from && next <= revision) return true;
    return false;
  };
  const int64_t nearly_there = table_.position().value - static_cast<int64_t>(options_.thresholds.watch_near_revisions);
  int64_t start = 0;
  if (const int64_t last = waiting.rbegin()->first; last >= nearly_there && !is_coming(last, nearly_there)) {
    start = waiting.lower_bound({nearly_there, 0})->first;
  } else if (const int64_t first = waiting.begin()->first; !is_coming(first, 0)) {
    coverage_probe<"watch.long_scan">();
    start = first;
  } else {
    return false;
  }
  scan_next_[*free] = std::max<int64_t>(start, 1);
  return true;
}

// Returns true if the scan has caught up.
bool WatchScans::run_slice(uint8_t group, mvcc::Store& store) {
  if (fanouts_[group] != nullptr) {
    if (!fanouts_[group]->serve_some(group)) return false;
    fanouts_[group] = nullptr;
    return scan_next_[group] > table_.position().value;
  }
  const int64_t from = scan_next_[group];
  const int64_t to =
      std::min(from + static_cast<int64_t>(options_.thresholds.watch_response_revisions) - 1, table_.position().value);
  if (!table_.admit(group, from, to)) return false;
  if (table_.group(group).size() == 0) {
    scan_next_[group] = 0;
    return false;
  }
  if (from > to) return true;

  WatchEvents events;
  sender_.clear_hits();
  sender_.reset_matches();
  int64_t reached = to;
  size_t records = 0;
  Revision last;
  size_t large_bytes = 4 * options_.thresholds.watch_slice_bytes;
  std::vector<WatchSender::Hit> large;
  const absl::Status status = store.visit_changes(Revision(from), Revision(to), [&](const mvcc::Change& change) {
    const Revision revision(change.revision.main);
    if (revision != last && (records >= options_.thresholds.watch_slice_records ||
                             events.memory_bytes() >= options_.thresholds.watch_slice_bytes)) {
      coverage_probe<"watch.scan_slice_full">();
      reached = revision.value - 1;
      return false;
    }
    if (events.memory_bytes() >= large_bytes && !sender_.has_too_many_matches()) {
      large = sender_.find_large_responses(events);
      if (!large.empty()) return false;
      large_bytes *= 2;
    }
    last = revision;
    ++records;
    if (sender_.collect(table_.group(group), change.pair.key, change.deleted, revision,
                        static_cast<uint32_t>(events.size()), kFewWatchers))
      events.add(change);
    return true;
  });
  if (is(status, EtcdError::compacted)) {
    cancel_compacted(group, store.compacted_revision());
    return false;
  }
  if (!status.ok()) {
    std::vector<uint32_t> watchers;
    table_.group(group).for_each([&](std::string_view, std::string_view, uint32_t one) { watchers.push_back(one); });
    for (const uint32_t watcher : watchers) sender_.end_for_corruption(watcher);
    return false;
  }
  for (const WatchSender::Hit& first : large)
    sender_.start_large_response(first.watcher, events.revision_of(first.event), last);
  if (!large.empty()) {
    coverage_probe<"watch.large_revision_in_scan">();
    return false;  // the slice is repeated for the other watchers
  }
  scan_next_[group] = reached + (mutant("mvcc.watch_reads_a_revision_twice") ? 0 : 1);
  if (sender_.has_too_many_matches()) {
    coverage_probe<"watch.scan_fanout">();
    const size_t count = events.size();
    fanouts_[group] = std::make_unique<WatchFanout>(table_, sender_, options_,
                                                    std::make_shared<WatchEvents>(std::move(events)), 0, count);
    return false;
  }
  if (sender_.hits() != 0) {
    sender_.notify_hits(events, 0, events.size(), [&](std::string& out, std::span<const uint32_t>) {
      options_.append_header(out, table_.position());
    });
  }
  return scan_next_[group] > table_.position().value;
}

// Ends a scan: its watchers have received everything up to the position, so they are synced. Merges the two groups by
// moving the smaller one.
void WatchScans::finish_scan(uint8_t group) {
  scan_next_[group] = 0;
  uint8_t smaller = group;
  if (table_.group(group).size() > table_.group(table_.synced()).size()) {
    coverage_probe<"watch.scan_becomes_synced_group">();
    smaller = table_.synced();
    table_.set_synced(group);
  }
  std::vector<uint32_t> members;
  members.reserve(table_.group(smaller).size());
  table_.group(smaller).for_each(
      [&](std::string_view, std::string_view, uint32_t watcher) { members.push_back(watcher); });
  for (const uint32_t watcher : members) table_.move(watcher, table_.synced());
}

void WatchScans::cancel_compacted(uint8_t group, Revision compacted) {
  std::vector<uint32_t> lost;
  table_.group(group).for_each([&](std::string_view, std::string_view, uint32_t watcher) {
    if (std::max(table_[watcher].min_revision, scan_next_[group]) < compacted.value) lost.push_back(watcher);
  });
  for (const uint32_t watcher : lost) sender_.cancel_compacted(watcher, compacted);
  scan_next_[group] = compacted.value;
}

}  // namespace holdfast::watch
