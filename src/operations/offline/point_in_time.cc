#include "offline/point_in_time.h"

#include "backup/cluster_restore.h"
#include "backup/ownership.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "recovery/new_cluster.h"
#include "recovery/snapshot_file.h"

namespace holdfast::offline {

namespace {

struct PointInTimeRestore {
  absl::Status replay(const backup::RestoreWorkspace& place) {
    ASSIGN_OR_RETURN(restored, backup::restore_for_cluster(source.reader(), place, wanted));
    return absl::OkStatus();
  }

  absl::Status write_member(const backup::RestoreWorkspace& place, cluster::MemberConfig config) {
    const std::string& timeline = wanted.timeline.info.name;
    RETURN_IF_ERROR(replay(place));
    RETURN_IF_ERROR(tool.files.rename(place.database(), config.backend_path()));
    RETURN_IF_ERROR(
        backup::write_backup_record(tool.files, config.member_dir(),
                                    {.origin = {source.manifest().id, timeline, restored.restore_point.revision,
                                                wanted.catalog.back().info.name, tool.clock.unix_nanoseconds()}}));
    // The IDs are derived from the token, so neither the old members nor those with other data can join.
    config.initial_cluster_token +=
        fmt::format(" {} {} {} {}", timeline, restored.last_index.value, revision.value, restored.users_digest);
    ASSIGN_OR_RETURN(const auto engine, place.open_engine(config.backend_path()));
    return recovery::create_cluster(place.environment, config, *engine, revision);
  }

  absl::Status write_file(const backup::RestoreWorkspace& place, const std::string& path) {
    RETURN_IF_ERROR(replay(place));
    ASSIGN_OR_RETURN(const auto engine, place.open_engine(place.database()));
    if (revision) RETURN_IF_ERROR(recovery::start_at_revision(*engine, revision));
    RETURN_IF_ERROR(recovery::write_snapshot(tool, *engine, place.directory + "/output"));
    RETURN_IF_ERROR(source.reader().progress(""));
    return env::rename_durably(tool.files, place.directory + "/output", path);
  }

  const recovery::ToolEnvironment& tool;
  ReadableBackup& source;
  const backup::ClusterRestore wanted;
  const Revision revision;
  backup::RestoredDatabase restored = {};
};

}  // namespace

absl::StatusOr<Revision> choose_revision(const recovery::ToolEnvironment& tool, const PointInTimeOptions& options,
                                         const backup::Catalog& catalog, const backup::Manifest& manifest) {
  if (options.keeps_revision && options.new_revision != 0)
    return invalid_argument("specify either --keep-revision or --new-revision");
  if (options.keeps_revision) return Revision(0);
  const Revision fresh =
      backup::revision_for_restore(catalog, manifest, tool.clock.unix_nanoseconds(), tool.random.next());
  if (options.new_revision == 0 && !options.member.initial_cluster.contains(',')) return fresh;
  const Revision given(static_cast<int64_t>(options.new_revision));
  if (given < backup::revision_after(catalog, manifest))
    return invalid_argument(
        fmt::format("all members must start at the same unused revision; give each --new-revision={}", fresh.value));
  return given;
}

absl::Status restore_backup(const recovery::ToolEnvironment& tool, env::NameResolver& names, ReadableBackup& source,
                            const PointInTimeOptions& options) {
  if (!options.output.empty()) {
    ASSIGN_OR_RETURN(const bool exists, tool.files.exists(options.output));
    if (exists) return absl::AlreadyExistsError(options.output + " exists already");
  }
  ASSIGN_OR_RETURN(const backup::Catalog catalog, source.read_catalog());
  ASSIGN_OR_RETURN(const backup::StoredTimeline* timeline,
                   backup::choose_timeline(catalog, options.timeline, options.target));
  ASSIGN_OR_RETURN(const Revision revision, choose_revision(tool, options, catalog, source.manifest()));
  const backup::Users users = options.restores_old_users ? backup::Users::of_restore_point : backup::Users::latest;
  PointInTimeRestore run{tool, source, {catalog, *timeline, options.target, users}, revision};
  const auto write_member = [&](const cluster::MemberConfig& config) {
    RETURN_IF_ERROR(tool.files.create_directories(config.snap_dir()));
    return source.in_workspace(config.snap_dir(), [&](const auto& place) { return run.write_member(place, config); });
  };
  const auto write_file = [&](const backup::RestoreWorkspace& place) { return run.write_file(place, options.output); };
  RETURN_IF_ERROR(options.output.empty() ? create_data_directory(tool, names, options.member, write_member)
                                         : source.in_workspace(env::parent_of(options.output), write_file));
  tool.print("Restored {} from {}, after replaying {} entries.\n", run.restored.restore_point.text(),
             timeline->info.name, run.restored.entries);
  if (revision) tool.print("The revision is now {}, and all older ones are compacted.\n", revision.value);
  tool.print("{}\n", run.restored.users_text);
  return absl::OkStatus();
}

}  // namespace holdfast::offline
