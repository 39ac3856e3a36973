#include "settings/member_backup.h"

#include <future>

#include "base/errors.h"
#include "cluster/desired_members.h"
#include "os/mounts.h"
#include "os/resources.h"
#include "os/system.h"
#include "s3/restore_store.h"
#include "s3/s3_store.h"

namespace holdfast::settings {

std::string restore_key_file(const config::ServerConfig& config) {
  return config.restore_key_file.empty()     ? config.backup_key_file
         : config.restore_key_file == "none" ? ""
                                             : config.restore_key_file;
}

absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_for_check(const std::string& url, bool writes,
                                                                    const s3::StoreParts& parts) {
  return writes ? s3::open_store(url, parts) : s3::open_restore_store(url, parts, [](const std::string& error) {
    return absl::UnavailableError(error);
  });
}

absl::Status check_backup_settings(const config::ServerConfig& config, env::FileSystem& files,
                                   const env::Clock& clock) {
  if (!config.restore_from_backup.empty())
    RETURN_IF_ERROR(member::parse_restore_choice(config.restore_from_backup).status());
  for (const std::string& paths : {config.backup_key_file, restore_key_file(config)})
    RETURN_IF_ERROR(backup::load_keys(files, paths).status());
  os::SystemRandom random;
  for (const std::string& url : {config.backup_url, config.restore_source})
    if (!url.empty())
      RETURN_IF_ERROR(
          open_for_check(url, url == config.backup_url, {.files = files, .clock = clock, .random = random}).status());
  return absl::OkStatus();
}

absl::StatusOr<holdfastpb::BackupResponse> run_backup_action(backup::Uploader* uploader,
                                                             holdfastpb::BackupRequest::Action action) {
  if (uploader == nullptr) return failed_precondition("this member has no --backup-url");
  if (!holdfastpb::BackupRequest::Action_IsValid(action)) return invalid_argument("unknown backup action");
  if (action == holdfastpb::BackupRequest::SNAPSHOT) RETURN_IF_ERROR(uploader->request(backup::BackupAction::snapshot));
  if (action == holdfastpb::BackupRequest::ADOPT) RETURN_IF_ERROR(uploader->request(backup::BackupAction::adopt));
  const backup::Uploader::State state = uploader->state();
  holdfastpb::BackupResponse response;
  response.set_request(state.request.id);
  response.set_is_pending(state.request.is_pending);
  response.set_error(state.request.error);
  response.set_timeline(state.timeline);
  return response;
}

absl::StatusOr<std::unique_ptr<MemberBackup>> MemberBackup::open(const config::ServerConfig& config,
                                                                 const cluster::Environment& environment) {
  std::unique_ptr<MemberBackup> self(new MemberBackup(config, environment));
  const auto take = [](auto result, auto& into) {
    if (!result.ok()) return result.status();
    into = *std::move(result);
    return absl::OkStatus();
  };
  const s3::StoreParts parts{.files = environment.files,
                             .clock = environment.clock,
                             .random = environment.random,
                             .log = &environment.log,
                             .memory_bytes = os::available_memory()};
  RETURN_IF_ERROR(take(backup::load_keys(environment.files, config.backup_key_file), self->keys_));
  for (auto* store : {&self->log_store_, &self->bulk_store_})
    if (!config.backup_url.empty()) RETURN_IF_ERROR(take(s3::open_store(config.backup_url, parts), *store));
  if (config.restore_from_backup.empty()) return self;
  RETURN_IF_ERROR(take(backup::load_keys(environment.files, restore_key_file(config)), self->restore_keys_));
  const auto on_retry = [&log = environment.log](const std::string& error) {
    log.warn("the restore is waiting for the object store", {{"error", error}});
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(take(s3::open_restore_store(config.restore_url(), parts, on_retry), self->restore_store_));
  return self;
}

std::optional<member::BackupParts> MemberBackup::parts() {
  if (log_store_ == nullptr) return std::nullopt;
  return member::BackupParts{
      .log = {log_thread_, *log_store_},
      .bulk = {bulk_thread_, *bulk_store_},
      .options = {
          .url = config_.backup_url,
          .interval = config_.backup_interval,
          .retention = config_.backup_retention,
          .keys = keys_,
          .reload_keys = [this] { return backup::load_keys(environment_.files, config_.backup_key_file); },
          .locate = [](const std::string& path) { return cluster::token_digest(os::location_of(path)); },
          .object_bytes = scale_to_memory(backup::BackupOptions().object_bytes, os::available_memory(), 1 << 20)}};
}

std::optional<member::RestoreSource> MemberBackup::restore_source() {
  if (restore_store_ == nullptr) return std::nullopt;
  return member::RestoreSource{*restore_store_, restore_keys_, config_.restore_from_backup,
                               !config_.restore_source.empty(), config_.restore_old_users};
}

void MemberBackup::cancel_restore() {
  for (backup::ObjectStore* store : {restore_store_.get(), bulk_store_.get()})
    if (store != nullptr) store->cancel();
}

void MemberBackup::describe(backup::Uploader& uploader, holdfastpb::InspectResponse::Backup& to) {
  const backup::Uploader::State state = uploader.state();
  to.set_url(config_.backup_url);
  to.set_timeline(state.timeline);
  to.set_is_restorable(state.is_restorable);
  to.set_age_ms(state.age / std::chrono::milliseconds(1));
  to.set_interval_ms(config_.backup_interval / std::chrono::milliseconds(1));
  to.set_error(state.error);
  to.set_is_contested(state.is_contested);
  to.set_warning(state.warning);
  to.set_key(state.key);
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
    environment_.process.die("the backup store isn't responding; exiting without a final upload");
}

}  // namespace holdfast::settings
