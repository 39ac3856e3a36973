// MemberBackup owns the threads and object store connections of a member's continuous backup (--backup-url), and
// the connections for --restore-from-backup.
#pragma once

#include <memory>

#include "backup/uploader.h"
#include "config/config.h"
#include "member/backup_restore.h"
#include "monitor.pb.h"
#include "os/thread_executor.h"
#include "s3/s3_store.h"

namespace holdfast::settings {

// Returns the key files for --restore-from-backup, or "" if that backup is unencrypted.
std::string restore_key_file(const config::ServerConfig& config);

// Opens a store that doesn't wait for an outage to end. Contacts nothing.
absl::StatusOr<std::unique_ptr<backup::ObjectStore>> open_for_check(const std::string& url, bool writes,
                                                                    const s3::StoreParts& parts);

// Validates --backup-url, --backup-key-file and --restore-from-backup, without contacting the object store.
absl::Status check_backup_settings(const config::ServerConfig& config, env::FileSystem& files, const env::Clock& clock);

// Serves the Backup RPC. `uploader` is null without --backup-url.
absl::StatusOr<holdfastpb::BackupResponse> run_backup_action(backup::Uploader* uploader,
                                                             holdfastpb::BackupRequest::Action action);

class MemberBackup {
 public:
  // `config` must have passed check_backup_settings(), and outlive the result.
  static absl::StatusOr<std::unique_ptr<MemberBackup>> open(const config::ServerConfig& config,
                                                            const cluster::Environment& environment);

  // Returns the threads, object stores and options with which the member runs its backup. The result refers to this
  // object.
  std::optional<member::BackupParts> parts();
  std::optional<member::RestoreSource> restore_source();
  void cancel_restore();  // any thread
  // Fills `to` with the backup's URL, timeline, age and error, for `holdfastctl doctor`. Thread-safe.
  void describe(backup::Uploader& uploader, holdfastpb::InspectResponse::Backup& to);
  // Must be called before the member stops. Waits up to 3 s for the last upload, and stops the threads. Terminates the
  // process if the threads are still blocked 10 s later.
  void stop(backup::Uploader& uploader);

 private:
  MemberBackup(const config::ServerConfig& config, const cluster::Environment& environment)
      : config_(config), environment_(environment) {}

  const config::ServerConfig& config_;
  const cluster::Environment environment_;
  backup::UserKeys keys_, restore_keys_;
  std::unique_ptr<backup::ObjectStore> log_store_, bulk_store_, restore_store_;
  os::ThreadExecutor log_thread_{"backup-log", environment_.clock}, bulk_thread_{"backup-bulk", environment_.clock};
};

}  // namespace holdfast::settings
