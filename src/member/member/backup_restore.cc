#include "member/backup_restore.h"

#include "absl/strings/numbers.h"
#include "backup/cluster_restore.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "recovery/new_cluster.h"

namespace holdfast::member {

absl::StatusOr<RestoreChoice> parse_restore_choice(const std::string& text) {
  if (text == "latest" || text == "if-any") return RestoreChoice();
  if (backup::timeline_number(text) != 0) return RestoreChoice{text};
  const size_t at = text.find('@');
  const std::string point = text.substr(at + 1);
  RestoreChoice choice{at == std::string::npos ? "" : text.substr(0, at)};
  const absl::StatusOr<int64_t> time = parse_time(point);
  if (time.ok()) choice.target.time = *time;
  if (int64_t revision = 0; absl::SimpleAtoi(point, &revision) && revision > 0)
    choice.target.revision = Revision(revision);
  if (!choice.target.is_latest() && (at == std::string::npos || backup::timeline_number(choice.timeline) != 0))
    return choice;
  return invalid_argument(fmt::format(
      "--restore-from-backup must be latest, if-any, a time, a revision, or a timeline that `holdfastutl backup list` "
      "shows{}{}",
      time.ok() ? "" : ": ", message(time.status())));
}

BackupRestore::BackupRestore(const RestoreSource& source, const std::optional<BackupParts>& own,
                             const cluster::MemberConfig& config, const cluster::Environment& environment,
                             cluster::OpenEngine open_engine)
    : source_(source),
      own_(own),
      config_(config),
      random_(environment.random),
      place_{{environment.files, environment.clock, environment.log, unexported_metrics_},
             environment.process,
             std::move(open_engine),
             config.restore_dir()} {}

// At the next disaster, they would discard all that the cluster has written since.
absl::Status BackupRestore::check_for_leftover_flags(const backup::Manifest& manifest) const {
  for (const backup::Timeline& each : manifest.timelines)
    if (each.restore_flag == source_.choice && source_.choice != "latest" && source_.choice != "if-any")
      return failed_precondition(
          fmt::format("the flag seems to be left over from the restore that began {}, which is newer than {}. "
                      "Use latest, or `holdfastutl backup restore`",
                      each.name, source_.choice));
  if (!source_.is_separate || !own_) return absl::OkStatus();
  const auto own = backup::open_repository(own_->bulk.store, own_->options.keys);
  if (own.ok() ? own->manifest.timelines.empty() : backup::is_vacant(own.status())) return absl::OkStatus();
  return failed_precondition(
      fmt::format("--restore-source needs an unused --backup-url, or none, but this one may have newer data ({}). To "
                  "restore that, remove --restore-source",
                  own.ok() ? "it has a backup" : message(own.status())));
}

absl::Status BackupRestore::prepare(backup::ShowProgress progress) {
  env::FileSystem& files = place_.environment.files;
  Logger& log = place_.environment.logger;
  const absl::StatusOr<RestoreChoice> choice = parse_restore_choice(source_.choice);
  RETURN_IF_ERROR(choice.status());
  const auto repository = backup::open_repository(source_.store, source_.keys);
  const bool is_empty =
      repository.ok() ? repository->manifest.timelines.empty() : absl::IsNotFound(repository.status());
  if (is_empty || repository.ok())
    RETURN_IF_ERROR(check_for_leftover_flags(is_empty ? backup::Manifest() : repository->manifest));
  if (is_empty && source_.choice == "if-any") {
    log.audited(Audited::restore, LogLevel::warn, "there is no backup; starting an empty cluster");
    return absl::OkStatus();
  }
  RETURN_IF_ERROR(repository.status());
  const backup::Catalog catalog = backup::read_catalog(source_.store, *repository);
  const auto timeline = backup::choose_timeline(catalog, choice->timeline, choice->target);
  RETURN_IF_ERROR(timeline.status());
  log.audited(Audited::restore, LogLevel::warn, "all members are empty; restoring the backup",
              {{"timeline", (*timeline)->info.name}});

  RETURN_IF_ERROR(files.create_directories(place_.directory));
  ASSIGN_OR_RETURN(
      const backup::RestoredDatabase restored,
      backup::restore_for_cluster({source_.store, repository->keys, std::move(progress)}, place_,
                                  {catalog, **timeline, choice->target,
                                   source_.has_old_users ? backup::Users::of_restore_point : backup::Users::latest}));
  log.warn("restored the users", {{"result", restored.users_text}});
  restored_ = restored.restore_point;
  first_revision_ = backup::revision_for_restore(catalog, repository->manifest,
                                                 place_.environment.clock.unix_nanoseconds(), random_.next());
  if (!source_.is_separate)
    origin_ = {repository->manifest.id,
               (*timeline)->info.name,
               restored_->revision,
               catalog.back().info.name,
               place_.environment.clock.unix_nanoseconds(),
               source_.choice};
  // The fsync takes long, so it belongs to this step.
  const auto file = files.open(place_.database(), env::OpenMode::read_write);
  return file.ok() ? (*file)->sync() : file.status();
}

absl::Status BackupRestore::install(const membership::MemberRecord& self) {
  env::FileSystem& files = place_.environment.files;
  if (!restored_) return datadir::set_marker(files, config_, datadir::Marker::restored_alone, true);
  for (const datadir::Marker marker : {datadir::Marker::restoring, datadir::Marker::restored_alone})
    RETURN_IF_ERROR(datadir::set_marker(files, config_, marker, true));
  RETURN_IF_ERROR(backup::write_backup_record(files, config_.member_dir(), {.origin = origin_}));
  RETURN_IF_ERROR(files.rename(place_.database(), config_.backend_path()));
  const auto engine = place_.open_engine(config_.backend_path());
  RETURN_IF_ERROR(engine.status());
  RETURN_IF_ERROR(recovery::create_cluster(place_.environment, config_, **engine, first_revision_, {self}));
  RETURN_IF_ERROR(datadir::set_marker(files, config_, datadir::Marker::restoring, false));
  coverage_probe<"member.backup_restored">();
  place_.environment.logger.audited(Audited::restore, LogLevel::warn, "restored the backup",
                                    {{"restore-point", restored_->text()}, {"new-revision", first_revision_}});
  return absl::OkStatus();
}

void BackupRestore::remove_temporary_files() {
  source_.store.prefetch({});  // frees its threads and buffers
  if (const absl::Status status = place_.environment.files.remove_all(place_.directory); !status.ok())
    place_.environment.logger.warn("failed to remove the temporary files of the restore", {{"error", message(status)}});
}

}  // namespace holdfast::member
