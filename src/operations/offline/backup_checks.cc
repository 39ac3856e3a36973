#include "offline/backup_checks.h"

#include "base/advice.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::offline {

namespace {

absl::StatusOr<mvcc::HashResult> hash_from_snapshot(ReadableBackup& source, const backup::StoredTimeline& timeline,
                                                    size_t snapshot) {
  backup::StoredTimeline reduced = timeline;
  reduced.snapshots = {timeline.snapshots[snapshot]};
  const backup::BackupReader reader = source.reader();
  ASSIGN_OR_RETURN(backup::Listing logs,
                   backup::list_logs(reader.store, reader.keys, timeline, reduced.snapshots[0].sequence));
  reduced.recent_logs = std::move(logs.objects);
  std::erase_if(reduced.recent_logs, [&](const auto& each) { return each.end.index > timeline.head()->end.index; });
  ASSIGN_OR_RETURN(const backup::Restored restored, source.restore_temporarily(reduced, {}, {}));
  return restored.machine->store().hash_kv(Revision(0));
}

// A replay from the previous snapshot doesn't use the newest one, so the two check each other.
absl::Status try_restore(const recovery::ToolEnvironment& tool, ReadableBackup& source,
                         const backup::StoredTimeline& timeline) {
  ASSIGN_OR_RETURN(const mvcc::HashResult hash, hash_from_snapshot(source, timeline, timeline.snapshots.size() - 1));
  tool.print("  a trial restore of revision {} has the hash {}\n", hash.current_revision.value, hash.hash);
  if (timeline.snapshots.size() == 1) return absl::OkStatus();
  ASSIGN_OR_RETURN(const mvcc::HashResult replayed,
                   hash_from_snapshot(source, timeline, timeline.snapshots.size() - 2));
  if (replayed != hash)
    return with_advice(absl::DataLossError("a replay from the previous snapshot produces different data"),
                       "Compare the members with `holdfastctl doctor`.");
  tool.print("  a replay from the previous snapshot has the same hash\n");
  return absl::OkStatus();
}

absl::StatusOr<backup::StoredTimeline> wait_for_revision(env::Dialog& dialog, ReadableBackup& source,
                                                         const std::string& name, const LiveHash& live) {
  constexpr int kWaitSecondsMax = 120;
  for (int seconds = 0;; ++seconds, dialog.pause(std::chrono::seconds(1))) {
    ASSIGN_OR_RETURN(const backup::Catalog catalog, source.read_catalog());
    ASSIGN_OR_RETURN(const backup::StoredTimeline* timeline, backup::choose_timeline(catalog, name, {}));
    if (timeline->info.cluster != live.cluster)
      return failed_precondition(fmt::format("the timeline {} belongs to another cluster", timeline->info.name));
    if (timeline->head()->reached.revision >= live.revision) return *timeline;
    if (seconds == 0) dialog.note(fmt::format("Waiting for the backup to reach revision {}.\n", live.revision.value));
    if (seconds == kWaitSecondsMax)
      return failed_precondition("the backup ends with " + timeline->head()->reached.text());
  }
}

}  // namespace

absl::StatusOr<backup::Catalog> select_timelines(backup::Catalog catalog, const std::string& timeline) {
  if (catalog.empty()) return absl::NotFoundError("there is no backup at this URL");
  if (!timeline.empty()) std::erase_if(catalog, [&](const auto& each) { return each.info.name != timeline; });
  if (catalog.empty()) return absl::NotFoundError("there is no timeline " + timeline);
  return catalog;
}

absl::Status verify_backup(const recovery::ToolEnvironment& tool, ReadableBackup& source, const std::string& timeline,
                           Trial trial) {
  ASSIGN_OR_RETURN(backup::Catalog catalog, source.read_catalog());
  ASSIGN_OR_RETURN(catalog, select_timelines(std::move(catalog), timeline));
  bool is_sound = true;
  absl::Status refusal;
  for (const backup::StoredTimeline& each : catalog) {
    const bool is_needed = !each.info.has_ended || !timeline.empty();
    ASSIGN_OR_RETURN(const backup::Verification found, backup::verify(source.reader(), each));
    tool.print("{}: {} {} intact\n", each.info.name, found.objects, found.objects == 1 ? "object is" : "objects are");
    for (const absl::Status& fault : found.faults)
      tool.print("  {}: {}\n", is_needed ? "error" : "warning", message(fault));
    if (!found.refusal.ok()) tool.print("  some objects couldn't be checked: {}\n", message(found.refusal));
    if (is_needed) refusal.Update(found.refusal);
    for (const auto& [first, last] : found.ranges)
      tool.print("  restorable from {} to {}\n", first.text(), last.text());
    is_sound = is_sound && (found.faults.empty() || !is_needed);
    if (trial == Trial::yes && is_needed && found.faults.empty() && found.refusal.ok())
      RETURN_IF_ERROR(try_restore(tool, source, each));
  }
  tool.print("Not checked: {}whether the backup equals the cluster (`holdfastctl backup verify`).\n",
             trial == Trial::yes ? "" : "the replay (--trial), and ");
  if (is_sound && refusal.ok()) return absl::OkStatus();
  if (is_sound)
    return with_advice(refusal,
                       "This doesn't mean that the backup is corrupt. Check the URL, your permissions and your keys.");
  return with_advice(
      absl::DataLossError("the backup has lost restore points"),
      "Run `holdfastctl backup snapshot` to create a restore point that doesn't depend on older objects.");
}

absl::Status compare_with_cluster(env::Dialog& dialog, ReadableBackup& source, const std::string& timeline,
                                  const LiveHash& live) {
  ASSIGN_OR_RETURN(const backup::StoredTimeline stored, wait_for_revision(dialog, source, timeline, live));
  ASSIGN_OR_RETURN(
      const backup::Restored restored,
      source.restore_temporarily(stored, {.revision = live.revision}, {.compact_to = Revision(live.compact_revision)}));
  if (restored.machine->store().compacted_revision().value > live.compact_revision)
    return with_advice(
        failed_precondition("the restore works, but its hash can't be compared, because of a compaction meanwhile"),
        "Run the command again.");
  ASSIGN_OR_RETURN(const mvcc::HashResult result, restored.machine->store().hash_kv(Revision(0)));
  if (result.hash != live.hash)
    return with_advice(
        absl::DataLossError(fmt::format("the backup has the hash {} at revision {}, but the cluster has {}",
                                        result.hash, live.revision.value, live.hash)),
        "Compare the members with `holdfastctl doctor`.");
  dialog.print(fmt::format("Restored {} from {}. It has the cluster's hash, {}.\n", restored.restore_point.text(),
                           stored.info.name, result.hash));
  return absl::OkStatus();
}

}  // namespace holdfast::offline
