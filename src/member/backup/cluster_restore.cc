#include "backup/cluster_restore.h"

#include <algorithm>
#include <ranges>

#include "base/errors.h"
#include "fmt/format.h"
#include "recovery/user_records.h"

namespace holdfast::backup {

namespace {

// After `recover` or a snapshot restore, the same cluster continues in a timeline without a parent.
const StoredTimeline& timeline_with_latest_users(const ClusterRestore& wanted) {
  const auto open = std::find_if(wanted.catalog.rbegin(), wanted.catalog.rend(),
                                 [](const StoredTimeline& each) { return !each.info.has_ended; });
  return wanted.timeline.info.has_ended && open != wanted.catalog.rend() ? *open : wanted.timeline;
}

absl::StatusOr<recovery::UserRecords> read_users_at(const BackupReader& reader, const RestoreWorkspace& place,
                                                    const StoredTimeline& timeline, const RestoreTarget& target = {}) {
  RETURN_IF_ERROR(timeline.error);
  RETURN_IF_ERROR(place.clear());
  RETURN_IF_ERROR(restore(reader, place, timeline, target).status());
  ASSIGN_OR_RETURN(const auto engine, place.open_engine(place.database()));
  return recovery::read_users(*engine);
}

absl::StatusOr<recovery::UserRecords> read_first_users(const BackupReader& reader, const RestoreWorkspace& place,
                                                       StoredTimeline timeline) {
  if (timeline.snapshots.empty()) return read_users_at(reader, place, timeline);
  timeline.snapshots.resize(1);
  return read_users_at(reader, place, timeline, {.revision = timeline.snapshots.front().reached.revision});
}

// The name of the first timeline in its lineage, which may have been pruned.
std::string_view root_of(const Catalog& catalog, const StoredTimeline& timeline) {
  const Timeline* root = &timeline.info;
  for (const StoredTimeline& each : catalog | std::views::reverse)  // a parent precedes its children
    if (each.info.name == root->parent) root = &each.info;
  return root->parent.empty() ? root->name : root->parent;
}

absl::Status refuse_old_users(std::string_view why) {
  return failed_precondition(fmt::format(
      "{}. To restore the users, roles and passwords of the restore point, including those that were revoked later, "
      "run `holdfastutl backup restore` with --old-users, or start the members with --restore-old-users",
      why));
}

std::string unreadable_users(const absl::Status& error) {
  return fmt::format("the backup's latest users can't be determined: {}", message(error));
}

// Another lineage continues the users if it begins with them, or if there never were any. Otherwise it has begun empty
// or with an old snapshot, and each of the two may have revoked what the other grants.
absl::StatusOr<recovery::UserRecords> read_latest_users(const BackupReader& reader, const RestoreWorkspace& place,
                                                        const ClusterRestore& wanted, const StoredTimeline& newest) {
  const auto root = [&](const StoredTimeline& each) { return root_of(wanted.catalog, each); };
  if (root(newest) == root(wanted.timeline)) return read_users_at(reader, place, newest);
  const auto from_last = std::ranges::find_last(wanted.catalog, root(wanted.timeline), root);
  ASSIGN_OR_RETURN(recovery::UserRecords users, read_users_at(reader, place, from_last.front()));
  const auto have_one_root = [&](const StoredTimeline& a, const StoredTimeline& b) { return root(a) == root(b); };
  for (const auto lineage : from_last.next() | std::views::chunk_by(have_one_root)) {
    ASSIGN_OR_RETURN(const recovery::UserRecords first, read_first_users(reader, place, lineage.front()));
    ASSIGN_OR_RETURN(recovery::UserRecords last, read_users_at(reader, place, lineage.back()));
    if (first.grants_the_same(users) || (!users.has_users() && users.changes() <= 1))
      users = std::move(last);
    else if (first.has_users() || last.has_users())
      return failed_precondition(
          fmt::format("timeline {} began with other users than the one before it", lineage.front().info.name));
  }
  return users;
}

// Returns the text for the operator.
absl::StatusOr<std::string> keep_latest_users(backend::Engine& database,
                                              const absl::StatusOr<recovery::UserRecords>& latest) {
  if (!latest.ok()) {
    const std::string why = unreadable_users(latest.status());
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
    if (!is_final(latest.status())) RETURN_IF_ERROR(latest.status());
    if (!latest.ok() && !is_unusable(latest.status())) return refuse_old_users(unreadable_users(latest.status()));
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
