#include "member/backup_restore.h"

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "recovery/new_cluster.h"

namespace holdfast::member {

BackupRestore::BackupRestore(const BackupParts& backup, const cluster::MemberConfig& config,
                             const cluster::Environment& environment, cluster::OpenEngine open_engine)
    : backup_(backup),
      config_(config),
      place_{{environment.files, environment.clock, environment.log, unexported_metrics_},
             environment.process,
             std::move(open_engine),
             config.restore_dir()} {}

absl::Status BackupRestore::prepare(backup::ShowProgress progress) {
  env::FileSystem& files = place_.environment.files;
  Logger& log = place_.environment.logger;
  const std::string& choice = config_.restore_from_backup;
  const absl::StatusOr<backup::Catalog> catalog = backup::read_catalog(backup_.bulk.store);
  RETURN_IF_ERROR(catalog.status());
  if (catalog->empty() && choice == "if-any") {
    const absl::StatusOr<bool> is_mounted = backup_.directory.empty() ? true : files.exists(backup_.directory);
    RETURN_IF_ERROR(is_mounted.status());
    if (!*is_mounted)
      return failed_precondition(
          fmt::format("{} doesn't exist; mount it, or create it for an empty cluster", backup_.directory));
    log.warn("there is no backup; starting an empty cluster", {{"backup-url", backup_.url}});
    return absl::OkStatus();
  }
  const auto timeline = backup::choose_timeline(*catalog, backup::TimelineId::parse(choice) ? choice : "", {});
  RETURN_IF_ERROR(timeline.status());
  // The flag may be left over from an earlier disaster.
  for (const backup::StoredTimeline& other : *catalog)
    if (!other.snapshots.empty() && backup::continues(other, **timeline))
      return failed_precondition(
          fmt::format("{} is newer than {}; name that, or use `holdfastutl backup restore`", other.id.text(), choice));
  log.warn("all members are empty; restoring the backup", {{"history", (*timeline)->id.text()}});

  RETURN_IF_ERROR(files.create_directories(place_.directory));
  auto restored =
      backup::restore({backup_.bulk.store, backup_.options.key, std::move(progress)}, place_, **timeline, {});
  RETURN_IF_ERROR(restored.status());
  restored->machine.reset();
  restored_ = restored->restore_point;
  first_revision_ = backup::revision_after(*catalog);
  // The fsync takes long, so it belongs to this step.
  const auto file = files.open(place_.database(), env::OpenMode::read_write);
  return file.ok() ? (*file)->sync() : file.status();
}

absl::Status BackupRestore::install(const membership::MemberRecord& self) {
  env::FileSystem& files = place_.environment.files;
  if (!restored_) return datadir::set_marker(files, config_, datadir::Marker::restored_alone, true);
  for (const datadir::Marker marker : {datadir::Marker::restoring, datadir::Marker::restored_alone})
    RETURN_IF_ERROR(datadir::set_marker(files, config_, marker, true));
  RETURN_IF_ERROR(files.rename(place_.database(), config_.backend_path()));
  const auto engine = place_.open_engine(config_.backend_path());
  RETURN_IF_ERROR(engine.status());
  RETURN_IF_ERROR(recovery::create_cluster(place_.environment, config_, **engine, first_revision_, {self}));
  RETURN_IF_ERROR(datadir::set_marker(files, config_, datadir::Marker::restoring, false));
  coverage_probe<"member.backup_restored">();
  place_.environment.logger.warn("restored the backup",
                                 {{"moment", restored_->text()}, {"new-revision", first_revision_}});
  return absl::OkStatus();
}

void BackupRestore::remove_temporary_files() {
  if (const absl::Status status = place_.environment.files.remove_all(place_.directory); !status.ok())
    place_.environment.logger.warn("failed to remove the temporary files of the restore", {{"error", message(status)}});
}

}  // namespace holdfast::member
