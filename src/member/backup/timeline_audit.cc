#include "backup/timeline_audit.h"

#include <algorithm>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {

// A lifecycle rule that deletes the oldest objects leaves no gap.
absl::Status check_oldest_snapshot(const TimelineAudit::Job& job) {
  const Manifest& manifest = job.repository.manifest;
  const ObjectInfo& oldest = job.timeline.snapshots.front();
  const env::Duration age = std::max(job.now.uptime - oldest.uptime, env::Duration(job.now.time - oldest.reached.time));
  if (oldest.sequence == 0 || oldest.uptime <= manifest.retention_changed || job.now.time == 0 ||
      (manifest.retention > env::Duration() && age >= manifest.retention))
    return absl::OkStatus();
  return absl::DataLossError(fmt::format(
      "snapshots were deleted before they expired, so the restore points before {} are lost", oldest.reached.text()));
}

}  // namespace

TimelineAudit::Result TimelineAudit::run(const Job& job) {
  Result result{.warning = find_gap(job)};
  result.warning.Update(check_oldest_snapshot(job));
  absl::Status expiry = expire_objects(job);
  // These have expired, or their first snapshot was never published. A higher number may be one that is just beginning.
  const Manifest& manifest = job.repository.manifest;
  for (const std::string& name : job.repository.directories)
    if (job.retention > env::Duration() && manifest.find(name) == nullptr && !removed_.contains(name) &&
        timeline_number(name) < manifest.next_timeline_number())
      expiry.Update(remove_timeline(job.repository.keys, name));
  if (!expiry.ok())
    result.warning.Update(
        make_status(expiry.code(), fmt::format("expired objects can't be deleted: {}", message(expiry))));
  if (!job.timeline.foreign.empty())
    result.warning.Update(
        failed_precondition(fmt::format("ignoring {}, which no member has written", go_quote(job.timeline.foreign))));
  if (absl::Status status = reread(job); is_final(status)) result.loss = std::move(status);
  return result;
}

// A process begins anywhere in the chain, so that restarts don't keep it from ever reaching the end.
absl::Status TimelineAudit::reread(const Job& job) {
  const ObjectInfo& base = job.timeline.snapshots.back();
  if (base_ != base.name || unread_.empty()) {
    unread_ = chain_after(job.timeline.recent_logs, base.end.index);
    std::ranges::reverse(unread_);
    if (base_.empty() || base_ == base.name) unread_.push_back(base);  // a new one has just been read back
    if (base_.empty())
      std::ranges::rotate(unread_, unread_.begin() + static_cast<ptrdiff_t>(random_.next() % unread_.size()));
    base_ = base.name;
  }
  for (reads_ = std::min<int64_t>(reads_, 0) + job.reads; reads_ > 0 && !unread_.empty(); unread_.pop_back()) {
    const absl::StatusOr<uint64_t> bytes = ObjectReader::check(store_, job.repository.keys, unread_.back().name);
    RETURN_IF_ERROR(bytes.status());
    reads_ -= 1 + static_cast<int64_t>(*bytes >> 20);
  }
  return absl::OkStatus();
}

// Looks at one shard and its link to the next, and stays there while it has a gap.
absl::Status TimelineAudit::find_gap(const Job& job) {
  const StoredTimeline& timeline = job.timeline;
  if (timeline.snapshots.size() == 1 || timeline.shards.empty()) return absl::OkStatus();
  const auto found = std::ranges::lower_bound(
      timeline.shards, next_shard_.value_or(timeline.shards[random_.next() % timeline.shards.size()]));
  const size_t at = static_cast<size_t>(found - timeline.shards.begin()) % timeline.shards.size();
  const size_t next = std::min(at + 1, timeline.shards.size() - 1);
  next_shard_ = timeline.shards[at];
  const auto middle = [&](size_t shard) { return timeline.shards[shard] * kShardObjects + kShardObjects / 2; };
  const auto logs = list_logs(store_, job.repository.keys, timeline, middle(at), middle(next));
  RETURN_IF_ERROR(logs.status());
  if (const Objects& objects = logs->objects; !objects.empty()) {
    // An expired snapshot that can't be deleted outlives its log.
    const ObjectInfo* const needed =
        oldest_needed_snapshot(timeline.snapshots, job.now, job.repository.manifest.retention);
    const Index first = (needed != nullptr ? *needed : timeline.snapshots.front()).end.index;
    const Index end = end_of_chain(objects, std::max(first, at == 0 ? Index(0) : objects.front().after));
    if (end < objects.back().end.index)
      return absl::DataLossError(
          fmt::format("the log object after entry {} of {} is missing, so some earlier restore points are lost",
                      end.value, timeline.info.name));
  }
  next_shard_ = timeline.shards[at] + 1;
  return absl::OkStatus();
}

// The snapshots go first, so that an interrupted deletion leaves nothing that looks complete.
absl::Status TimelineAudit::expire_objects(const Job& job) {
  const RepositoryKeys& keys = job.repository.keys;
  const ObjectInfo* const oldest = oldest_needed_snapshot(job.timeline.snapshots, job.now, job.retention);
  if (oldest == nullptr || oldest->name == expired_before_) return absl::OkStatus();
  if (oldest != job.timeline.snapshots.data() && oldest->name != verified_)
    RETURN_IF_ERROR(ObjectReader::check(store_, keys, oldest->name).status());
  verified_ = oldest->name;
  absl::Status result;
  RETURN_IF_ERROR(
      remove_up_to(keys, object_directory(oldest->timeline, ObjectKind::snapshot), oldest->end.index - 1, result));
  for (const uint64_t shard : job.timeline.shards)
    if (shard <= oldest->sequence / kShardObjects)
      RETURN_IF_ERROR(remove_up_to(keys, shard_directory(oldest->timeline, shard), oldest->end.index, result));
  if (result.ok()) expired_before_ = oldest->name;
  return result;
}

absl::Status TimelineAudit::remove_timeline(const RepositoryKeys& keys, const std::string& name) {
  const StoredTimeline timeline = list_timeline(store_, keys, {name});
  RETURN_IF_ERROR(timeline.error);
  absl::Status result;
  RETURN_IF_ERROR(remove_up_to(keys, object_directory(name, ObjectKind::snapshot), Index(UINT64_MAX), result));
  for (const uint64_t shard : timeline.shards)
    RETURN_IF_ERROR(remove_up_to(keys, shard_directory(name, shard), Index(UINT64_MAX), result));
  const std::string directory = name + "/" + kManifestDirectory;
  auto copies = store_.list(directory);
  RETURN_IF_ERROR(copies.status());
  std::erase_if(*copies, [&](const std::string& file) { return !keys.has_signed(kManifestDirectory + file); });
  for (std::string& file : *copies) file.insert(0, directory);
  result.Update(store_.remove(*copies));
  if (result.ok()) removed_.insert(name);
  return result;
}

// Fails only during an outage. Errors that leave other directories a chance go to `result`.
absl::Status TimelineAudit::remove_up_to(const RepositoryKeys& keys, const std::string& directory, Index last,
                                         absl::Status& result) {
  const auto listing = list_objects(store_, keys, directory);
  result.Update(listing.status());
  if (!listing.ok()) return is_final(listing.status()) ? absl::OkStatus() : listing.status();
  std::vector<std::string> names;
  for (const Objects* objects : {&listing->objects, &listing->partial})
    for (const ObjectInfo& each : *objects)
      if (each.end.index <= last) names.push_back(each.name);
  if (names.empty()) return absl::OkStatus();
  coverage_probe<"backup.object_expired">();
  log_.audited(Audited::deletion, LogLevel::info, "deleting backup objects that are older than the retention",
               {{"directory", directory}, {"objects", names.size()}});
  result.Update(store_.remove(names));
  return absl::OkStatus();
}

}  // namespace holdfast::backup
