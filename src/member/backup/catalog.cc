#include "backup/catalog.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "recovery/new_cluster.h"

namespace holdfast::backup {

namespace {

// Two writers that overlap count on their own until they next list the timeline.
constexpr uint64_t kSequenceDriftMax = 100;

void sort_objects(Objects& objects) {
  std::ranges::sort(objects, {},
                    [](const ObjectInfo& each) { return std::tuple(each.end.index, each.uptime, each.nonce); });
}

bool contains_target(const StoredTimeline& timeline, const RestoreTarget& target) {
  if (!timeline.error.ok())
    return !target.is_before({timeline.info.began.time, timeline.info.first_revision});  // perhaps
  if (timeline.snapshots.empty()) return false;
  const RestorePoint first{timeline.first_time(), timeline.snapshots.front().reached.revision};
  // If the times have stopped, the last of them may be in older log objects. The replay finds out.
  const bool is_open_ended = target.time && first.time != 0 && timeline.snapshots.back().reached.time == 0 &&
                             timeline.head()->reached.time == 0;
  return target.is_latest() ||
         (!target.is_before(first) &&
          (is_open_ended || target.is_reached_at({timeline.last_time(), timeline.head()->reached.revision})));
}

absl::Status refuse_choice(std::string text, const Catalog& catalog) {
  for (const StoredTimeline& timeline : catalog) {
    text += fmt::format("\n  {}: ", timeline.info.name);
    if (!timeline.error.ok())
      text += message(timeline.error);
    else if (timeline.snapshots.empty())
      text += "nothing, because a snapshot is missing in " + object_directory(timeline.info.name, ObjectKind::snapshot);
    else
      text += fmt::format("from {} to {}", timeline.snapshots.front().reached.text(), timeline.head()->reached.text());
  }
  return failed_precondition(text);
}

absl::Status fill_timeline(ObjectStore& store, const RepositoryKeys& keys, StoredTimeline& timeline) {
  auto snapshots = list_objects(store, keys, object_directory(timeline.info.name, ObjectKind::snapshot));
  RETURN_IF_ERROR(snapshots.status());
  const auto shards = store.list(object_directory(timeline.info.name, ObjectKind::log));
  RETURN_IF_ERROR(shards.status());
  for (const std::string& name : *shards)
    if (uint64_t shard = 0; absl::SimpleAtoi(name, &shard) && name == fmt::format("{:09}", shard))
      timeline.shards.push_back(shard);
  auto logs = list_logs(store, keys, timeline, snapshots->objects.empty() ? 0 : snapshots->objects.back().sequence);
  RETURN_IF_ERROR(logs.status());
  timeline.snapshots = std::move(snapshots->objects);
  timeline.recent_logs = std::move(logs->objects);
  timeline.foreign = std::max(snapshots->foreign, logs->foreign);
  return absl::OkStatus();
}

// An expired snapshot that the store has refused to delete outlives its log.
void drop_leftover_snapshots(ObjectStore& store, const Repository& repository, StoredTimeline& timeline) {
  Objects& snapshots = timeline.snapshots;
  if (snapshots.empty()) return;
  const ObjectInfo* const needed =
      oldest_needed_snapshot(snapshots, {timeline.last_time(), timeline.head()->uptime}, repository.manifest.retention);
  if (needed == nullptr || needed == snapshots.data()) return;
  const Index first = needed->end.index;
  const auto logs = list_logs(store, repository.keys, timeline, snapshots.front().sequence, needed->sequence);
  if (logs.ok())
    std::erase_if(snapshots,
                  [&](const ObjectInfo& each) { return end_of_chain(logs->objects, each.end.index) < first; });
}

}  // namespace

absl::StatusOr<Listing> list_objects(ObjectStore& store, const RepositoryKeys& keys, const std::string& directory) {
  const auto files = store.list(directory);
  RETURN_IF_ERROR(files.status());
  Listing listing;
  for (const std::string& file : *files) {
    const size_t suffix = file.find(kPartialSuffix);
    std::optional<ObjectInfo> object = ObjectInfo::parse(keys, directory, file.substr(0, suffix));
    if (object)
      (suffix == std::string::npos ? listing.objects : listing.partial).emplace_back(*std::move(object)).name =
          directory + file;
    else if (!file.starts_with('.'))  // as NFS creates them
      listing.foreign = directory + file;
  }
  sort_objects(listing.objects);
  return listing;
}

absl::StatusOr<Listing> list_logs(ObjectStore& store, const RepositoryKeys& keys, const StoredTimeline& timeline,
                                  uint64_t first_sequence, uint64_t last_sequence) {
  Listing all;
  for (const uint64_t shard : timeline.shards) {
    const uint64_t begin = shard * kShardObjects;
    if (begin + kShardObjects + kSequenceDriftMax <= first_sequence ||
        begin - std::min(begin, kSequenceDriftMax) > last_sequence)
      continue;
    auto listing = list_objects(store, keys, shard_directory(timeline.info.name, shard));
    RETURN_IF_ERROR(listing.status());
    std::ranges::move(listing->objects, std::back_inserter(all.objects));
    all.foreign = std::max(all.foreign, listing->foreign);
  }
  sort_objects(all.objects);
  return all;
}

const ObjectInfo* StoredTimeline::head() const {
  if (!recent_logs.empty() && (snapshots.empty() || recent_logs.back().end.index >= snapshots.back().end.index))
    return &recent_logs.back();
  return snapshots.empty() ? nullptr : &snapshots.back();
}

int64_t StoredTimeline::first_time() const {
  if (!snapshots.empty() && snapshots.front().reached.time == 0 && info.began.time != 0) return info.began.time;
  for (const Objects* objects : {&snapshots, &recent_logs})
    for (const ObjectInfo& each : *objects)
      if (each.reached.time != 0) return each.reached.time;
  return 0;
}

int64_t StoredTimeline::last_time() const {
  int64_t time = 0;
  for (const Objects* objects : {&snapshots, &recent_logs})
    for (const ObjectInfo& each : *objects) time = std::max(time, each.reached.time);
  return time;
}

StoredTimeline list_timeline(ObjectStore& store, const RepositoryKeys& keys, const Timeline& info) {
  StoredTimeline timeline{info};
  timeline.error = fill_timeline(store, keys, timeline);
  return timeline;
}

Catalog read_catalog(ObjectStore& store, const Repository& repository) {
  Catalog catalog;
  for (const Timeline& info : repository.manifest.timelines)
    drop_leftover_snapshots(store, repository, catalog.emplace_back(list_timeline(store, repository.keys, info)));
  return catalog;
}

Objects chain_after(const Objects& logs, Index index) {
  // An object is worth considering only if it begins earlier than all that end later.
  std::vector<const ObjectInfo*> useful;
  for (auto log = logs.rbegin(); log != logs.rend() && log->end.index > index; ++log)
    if (useful.empty() || log->after < useful.back()->after) useful.push_back(&*log);
  Objects chain;
  for (auto log = useful.rbegin(); log != useful.rend() && (*log)->after <= index; ++log)
    if (std::next(log) == useful.rend() || (*std::next(log))->after > index)
      index = chain.emplace_back(**log).end.index;
  return chain;
}

Index end_of_chain(const Objects& logs, Index index) {
  const Objects chain = chain_after(logs, index);
  return chain.empty() ? index : chain.back().end.index;
}

absl::StatusOr<const StoredTimeline*> choose_timeline(const Catalog& catalog, const std::string& name,
                                                      const RestoreTarget& target) {
  if (catalog.empty()) return absl::NotFoundError("there is no backup at this URL");
  std::vector<const StoredTimeline*> found;
  for (const StoredTimeline& each : catalog)
    if (!name.empty()        ? each.info.name == name
        : target.is_latest() ? !each.info.has_ended
                             : contains_target(each, target))
      found.push_back(&each);
  if (found.size() > 1)
    return refuse_choice(
        target.is_latest()
            ? "two clusters claim this backup, so either may be the latest. Specify one timeline:"
            : "several timelines may contain that restore point, because clusters or clocks overlapped. Specify one:",
        catalog);
  if (found.empty() && !name.empty())
    return refuse_choice(fmt::format("there is no timeline {}. The backup has:", name), catalog);
  if (found.empty() || !contains_target(*found.front(), target))
    return refuse_choice(target.time ? "no reliable clock reading maps that time to a revision. The backup has:"
                                     : "that restore point isn't in the backup. It has:",
                         catalog);
  RETURN_IF_ERROR(found.front()->error);
  return found.front();
}

Objects choose_snapshots(const StoredTimeline& timeline, const RestoreTarget& target) {
  const auto later =
      std::ranges::find_if(timeline.snapshots, [&](const ObjectInfo& each) { return target.is_before(each.reached); });
  Objects usable(std::make_reverse_iterator(later), timeline.snapshots.rend());
  // A snapshot at the wanted revision may have later compactions, leases and users. One without a time may be too late.
  const auto earlier = std::ranges::find_if(usable, [&](const ObjectInfo& each) {
    return target.time ? each.reached.time != 0 : !target.is_reached_at(each.reached);
  });
  std::reverse(usable.begin(), earlier == usable.end() ? earlier : earlier + 1);
  return usable;
}

namespace {

Revision highest_revision(const Catalog& catalog) {
  Revision highest;
  for (const StoredTimeline& each : catalog)
    highest =
        std::max({highest, each.info.first_revision, each.head() != nullptr ? each.head()->reached.revision : highest});
  return highest;
}

int64_t newest_time(const Catalog& catalog, const Manifest& manifest) {
  int64_t newest = manifest.created;
  for (const StoredTimeline& each : catalog)
    if (!each.info.has_ended) newest = std::max(newest, each.last_time());
  return newest;
}

}  // namespace

Revision revision_after(const Catalog& catalog, const Manifest& manifest) {
  const Revision highest = highest_revision(catalog);
  return std::min(highest + recovery::kLostRevisionsMax,
                  recovery::revision_after_restore(highest, newest_time(catalog, manifest)));
}

Revision revision_for_restore(const Catalog& catalog, const Manifest& manifest, int64_t now, uint64_t random) {
  constexpr uint64_t kRandomRange = uint64_t{1} << 46;  // 128 such restores stay within JavaScript's integers
  constexpr int64_t kSkewMax = env::Duration(std::chrono::minutes(1)).count();
  const int64_t newest = newest_time(catalog, manifest);
  const Revision first = std::max(revision_after(catalog, manifest),
                                  recovery::revision_after_restore(highest_revision(catalog), std::max(now, newest)));
  return now + kSkewMax < newest ? first + recovery::kLostRevisionsMax + static_cast<int64_t>(random % kRandomRange)
                                 : first;
}

bool has_expired(Timestamp then, Timestamp now, env::Duration retention) {
  return retention > env::Duration() && then.time != 0 && now.time - then.time >= retention.count() &&
         now.uptime - then.uptime >= retention;
}

const ObjectInfo* oldest_needed_snapshot(const Objects& snapshots, Timestamp now, env::Duration retention) {
  const ObjectInfo* oldest = nullptr;
  for (size_t i = 0; i + 1 < snapshots.size(); ++i)
    if (has_expired({snapshots[i].reached.time, snapshots[i].uptime}, now, retention)) oldest = &snapshots[i];
  return oldest;
}

}  // namespace holdfast::backup
