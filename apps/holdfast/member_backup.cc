#include "apps/holdfast/member_backup.h"

#include <future>

#include "base/errors.h"
#include "os/system.h"
#include "s3/s3_store.h"

namespace holdfast::app {

absl::Status check_backup_settings(const config::ServerConfig& config, env::FileSystem& files,
                                   const env::Clock& clock) {
  const std::string& choice = config.restore_from_backup;
  if (!choice.empty() && choice != "latest" && choice != "if-any" && !backup::TimelineId::parse(choice))
    return invalid_argument(
        "--restore-from-backup must be latest, if-any, or a history that `holdfastutl backup list` shows");
  RETURN_IF_ERROR(backup::EncryptionKey::load(files, config.backup_key_file).status());
  os::SystemRandom random;
  return s3::open_store(config.backup_url, {.files = files, .clock = clock, .random = random}).status();
}

absl::StatusOr<std::unique_ptr<MemberBackup>> MemberBackup::open(const config::ServerConfig& config,
                                                                 const cluster::Environment& environment) {
  std::unique_ptr<MemberBackup> self(new MemberBackup(config, environment));
  auto key = backup::EncryptionKey::load(environment.files, config.backup_key_file);
  RETURN_IF_ERROR(key.status());
  self->key_ = *std::move(key);
  for (auto* store : {&self->log_store_, &self->bulk_store_}) {
    auto opened = s3::open_store(
        config.backup_url, {.files = environment.files, .clock = environment.clock, .random = environment.random});
    RETURN_IF_ERROR(opened.status());
    *store = *std::move(opened);
  }
  return self;
}

member::BackupParts MemberBackup::parts() {
  return {.log = {log_thread_, *log_store_},
          .bulk = {bulk_thread_, *bulk_store_},
          .options = {.interval = config_.backup_interval, .retention = config_.backup_retention, .key = key_},
          .url = config_.backup_url,
          .directory = s3::directory_of(config_.backup_url)};
}

void MemberBackup::describe(backup::Uploader& uploader, holdfastpb::InspectResponse::Backup& to) {
  const backup::Uploader::State state = uploader.state();
  to.set_url(config_.backup_url);
  to.set_history(state.timeline);
  to.set_is_restorable(state.is_restorable);
  to.set_age_ms(state.age / std::chrono::milliseconds(1));
  to.set_interval_ms(config_.backup_interval / std::chrono::milliseconds(1));
  to.set_error(state.error);
  to.set_rival(state.diverged_timeline);
}

void MemberBackup::stop(backup::Uploader& uploader) {
  std::promise<void> finished;
  const std::future<void> upload = finished.get_future();
  uploader.finish([&finished] { finished.set_value(); });
  if (upload.wait_for(std::chrono::seconds(3)) != std::future_status::ready)
    environment_.log.warn("stopping before the last entries are in the backup");
  log_store_->cancel();
  bulk_store_->cancel();
  const std::future<void> joined = std::async(std::launch::async, [this] {
    log_thread_.stop();
    bulk_thread_.stop();
  });
  // A call to an unreachable network file system blocks until the process exits.
  if (joined.wait_for(std::chrono::seconds(10)) != std::future_status::ready)
    environment_.process.die("the backup's store doesn't answer; ending without it");
}

}  // namespace holdfast::app
