#include "backup/cluster_restore.h"

#include <algorithm>
#include <ranges>

#include "base/errors.h"
#include "fmt/format.h"
#include "recovery/user_records.h"

namespace holdfast::backup {

namespace {

// After `recover` or a snapshot restore, the same cluster continues in a timeline without a parent. So lineage doesn't
// count here; whoever writes the repository can read all of it anyway.
const StoredTimeline& timeline_with_latest_users(const ClusterRestore& wanted) {
  const auto open = std::find_if(wanted.catalog.rbegin(), wanted.catalog.rend(),
                                 [](const StoredTimeline& each) { return !each.info.has_ended; });
  return wanted.timeline.info.has_ended && open != wanted.catalog.rend() ? *open : wanted.timeline;
}

absl::StatusOr<recovery::UserRecords> read_users_at_end(const BackupReader& reader, const RestoreWorkspace& place,
                                                        const StoredTimeline& timeline) {
  RETURN_IF_ERROR(timeline.error);
  RETURN_IF_ERROR(place.clear());
  RETURN_IF_ERROR(restore(reader, place, timeline, {}).status());
  ASSIGN_OR_RETURN(const auto engine, place.open_engine(place.database()));
  return recovery::read_users(*engine);
}

// The name of the first timeline in its lineage, which may have been pruned.
std::string_view root_of(const Catalog& catalog, const StoredTimeline& timeline) {
  const Timeline* root = &timeline.info;
  for (const StoredTimeline& each : catalog | std::views::reverse)  // a parent precedes its children
    if (each.info.name == root->parent) root = &each.info;
  return root->parent.empty() ? root->name : root->parent;
}

// An open timeline of another lineage may have begun with an old snapshot, or empty. The wanted one has then seen more
// changes of users. Within a lineage, fewer changes mean that an operator has undone some.
absl::StatusOr<recovery::UserRecords> read_latest_users(const BackupReader& reader, const RestoreWorkspace& place,
                                                        const ClusterRestore& wanted, const StoredTimeline& newest) {
  ASSIGN_OR_RETURN(recovery::UserRecords latest, read_users_at_end(reader, place, newest));
  if (root_of(wanted.catalog, newest) == root_of(wanted.catalog, wanted.timeline)) return latest;
  absl::StatusOr<recovery::UserRecords> own = read_users_at_end(reader, place, wanted.timeline);
  return own.ok() && own->revision() <= latest.revision() ? latest : own;
}

absl::Status refuse_old_users(std::string_view why) {
  return failed_precondition(fmt::format(
      "{}. To restore the users, roles and passwords of the restore point, including those that were revoked later, "
      "run `holdfastutl backup restore` with --old-users, or start the members with --restore-old-users",
      why));
}

// Returns the text for the operator.
absl::StatusOr<std::string> keep_latest_users(backend::Engine& database,
                                              const absl::StatusOr<recovery::UserRecords>& latest) {
  if (!latest.ok()) {
    const std::string why = fmt::format("the backup's latest users can't be read: {}", message(latest.status()));
    if (recovery::read_users(database).has_users()) return refuse_old_users(why);
    return fmt::format("Authentication is disabled, because the restore point has no users, and {}.", why);
  }
  const absl::StatusOr<std::string> differences = recovery::replace_users(database, *latest);
  if (absl::IsFailedPrecondition(differences.status())) return refuse_old_users(message(differences.status()));
  RETURN_IF_ERROR(differences.status());
  return "The users, roles and passwords are the latest in the backup. " + *differences;
}

}  // namespace

absl::StatusOr<RestoredDatabase> restore_for_cluster(const BackupReader& reader, const RestoreWorkspace& place,
                                                     const ClusterRestore& wanted) {
  const StoredTimeline& newest = timeline_with_latest_users(wanted);
  const bool is_latest = wanted.target.is_latest() && &newest == &wanted.timeline;
  const bool replaces_users = wanted.users == Users::latest && !is_latest;
  absl::StatusOr<recovery::UserRecords> latest;
  if (replaces_users) {  // first, so that the disk never holds both databases
    latest = read_latest_users(reader, place, wanted, newest);
    if (!is_unusable(latest.status())) RETURN_IF_ERROR(latest.status());
    RETURN_IF_ERROR(place.clear());
  }
  ASSIGN_OR_RETURN(Restored restored, restore(reader, place, wanted.timeline, wanted.target));
  RestoredDatabase result{restored.restore_point, restored.entries, restored.machine->state().consistent_index()};
  restored.machine.reset();
  ASSIGN_OR_RETURN(const auto engine, place.open_engine(place.database()));
  if (replaces_users) {
    ASSIGN_OR_RETURN(result.users_text, keep_latest_users(*engine, latest));
  }
  const recovery::UserRecords users = recovery::read_users(*engine);
  if (!replaces_users)
    result.users_text =
        fmt::format("The users, roles and passwords are {}. {}",
                    is_latest ? "the latest in the backup" : "those of the restore point", users.text());
  result.users_digest = users.digest();
  return result;
}

}  // namespace holdfast::backup
