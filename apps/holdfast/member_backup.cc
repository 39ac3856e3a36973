#include "apps/holdfast/member_backup.h"

#include <future>

#include "absl/cleanup/cleanup.h"
#include "backend/lmdb_engine.h"
#include "base/errors.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "os/system.h"
#include "recovery/new_cluster.h"
#include "s3/s3_store.h"

namespace holdfast::app {

absl::Status check_backup_settings(const config::ServerConfig& config, env::FileSystem& files,
                                   const env::Clock& clock) {
  const std::string& choice = config.restore_from_backup;
  if (!choice.empty() && choice != "latest" && choice != "if-any" && !backup::HistoryId::parse(choice))
    return invalid_argument(
        "--restore-from-backup must be latest, if-any, or a history that `holdfastutl backup list` shows");
  RETURN_IF_ERROR(backup::EncryptionKey::load(files, config.backup_key_file).status());
  os::SystemRandom random;
  return s3::open_store(config.backup_url, {files, clock, random}).status();
}

absl::StatusOr<std::unique_ptr<MemberBackup>> MemberBackup::open(const config::ServerConfig& config,
                                                                 const cluster::Environment& environment) {
  RETURN_IF_ERROR(check_backup_settings(config, environment.files, environment.clock));
  std::unique_ptr<MemberBackup> self(new MemberBackup(config, environment));
  auto key = backup::EncryptionKey::load(environment.files, config.backup_key_file);
  RETURN_IF_ERROR(key.status());
  self->key_ = *std::move(key);
  for (auto* store : {&self->log_store_, &self->bulk_store_}) {
    auto opened = s3::open_store(config.backup_url, {environment.files, environment.clock, environment.random});
    RETURN_IF_ERROR(opened.status());
    *store = *std::move(opened);
  }
  return self;
}

absl::Status MemberBackup::restore(const cluster::MemberConfig& settings, const membership::MemberRecord& founder,
                                   backup::ShowProgress progress, absl::FunctionRef<absl::Status()> confirm) {
  env::FileSystem& files = environment_.files;
  Logger& log = environment_.log;
  const std::string& choice = config_.restore_from_backup;
  const absl::StatusOr<backup::Catalog> catalog = backup::read_catalog(*bulk_store_);
  RETURN_IF_ERROR(catalog.status());
  if (catalog->empty() && choice == "if-any") {
    if (const std::string path = s3::directory_of(config_.backup_url);
        !path.empty() && !files.exists(path).value_or(false))
      return failed_precondition(fmt::format("{} doesn't exist; mount it, or create it for an empty cluster", path));
    log.warn("there is no backup; starting an empty cluster", {{"backup-url", config_.backup_url}});
    RETURN_IF_ERROR(confirm());
    return datadir::set_marker(files, settings, datadir::Marker::restored_alone, true);
  }
  const auto history = backup::choose_history(*catalog, backup::HistoryId::parse(choice) ? choice : "", {});
  RETURN_IF_ERROR(history.status());
  // The flag may be left over from an earlier disaster.
  for (const backup::StoredHistory& other : *catalog)
    if (!other.snapshots.empty() && backup::continues(other, **history))
      return failed_precondition(
          fmt::format("{} is newer than {}; name that, or use `holdfastutl backup restore`", other.id.text(), choice));
  log.warn("all members are empty; restoring the backup", {{"history", (*history)->id.text()}});

  const backup::RestorePlace place{{files, environment_.clock, log, unexported_metrics_},
                                   environment_.process,
                                   [&](const std::string& path) {
                                     return backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, files,
                                                                      environment_.process, log);
                                   },
                                   settings.snap_dir() + "/holdfast-restore"};
  RETURN_IF_ERROR(files.remove_all(place.folder));  // of an attempt that was killed
  RETURN_IF_ERROR(files.create_directories(place.folder));
  const absl::Cleanup remove_folder = [&] { files.remove_all(place.folder).IgnoreError(); };
  auto restored = backup::restore({*bulk_store_, key_, std::move(progress)}, place, **history, {});
  RETURN_IF_ERROR(restored.status());
  restored->machine.reset();

  // The sync takes long, so it comes before the others are asked.
  if (const auto file = files.open(place.database(), env::OpenMode::read_write); file.ok())
    RETURN_IF_ERROR((*file)->sync());
  RETURN_IF_ERROR(confirm());
  for (const datadir::Marker marker : {datadir::Marker::restoring, datadir::Marker::restored_alone})
    RETURN_IF_ERROR(datadir::set_marker(files, settings, marker, true));
  RETURN_IF_ERROR(files.rename(place.database(), settings.backend_path()));
  const auto engine = place.open_engine(settings.backend_path());
  RETURN_IF_ERROR(engine.status());
  const Revision revision = backup::revision_after(*catalog);
  RETURN_IF_ERROR(recovery::create_cluster(place.environment, settings, **engine, revision, {founder}));
  RETURN_IF_ERROR(datadir::set_marker(files, settings, datadir::Marker::restoring, false));
  log.warn("restored the backup", {{"moment", restored->moment.text()}, {"new-revision", revision}});
  return absl::OkStatus();
}

bool needs_second_voter(const cluster::MemberConfig& settings, const cluster::MemberStatus& status) {
  return !settings.restore_from_backup.empty() && status.wanted.size() != 1 &&
         std::ranges::count(status.members, false, &membership::MemberRecord::is_learner) < 2;
}

void MemberBackup::attach(const consensus::BackupSource& source) {
  uploader_ = std::make_unique<backup::Uploader>(
      backup::Uploader::Parts{source, environment_, {log_thread_, *log_store_}, {bulk_thread_, *bulk_store_}},
      backup::Uploader::Options{config_.backup_interval, config_.backup_retention, key_});
}

void MemberBackup::describe(holdfastpb::InspectResponse::Backup& to) {
  const backup::Uploader::State state = uploader_->state();
  to.set_url(config_.backup_url);
  to.set_history(state.history);
  to.set_is_restorable(state.is_restorable);
  to.set_age_ms(state.age / std::chrono::milliseconds(1));
  to.set_interval_ms(config_.backup_interval / std::chrono::milliseconds(1));
  to.set_error(state.error);
  to.set_rival(state.rival);
}

void MemberBackup::stop() {
  std::promise<void> finished;
  const std::future<void> upload = finished.get_future();
  uploader_->finish([&finished] { finished.set_value(); });
  if (upload.wait_for(std::chrono::seconds(3)) != std::future_status::ready)
    environment_.log.warn("stopping before the last entries are in the backup");
  log_store_->cancel();
  bulk_store_->cancel();
  const std::future<void> joined = std::async(std::launch::async, [this] {
    log_thread_.stop();
    bulk_thread_.stop();
  });
  // Only the end of the process ends a call to a network file system that is gone.
  if (joined.wait_for(std::chrono::seconds(10)) != std::future_status::ready)
    environment_.process.die("the backup's store doesn't answer; ending without it");
}

}  // namespace holdfast::app
