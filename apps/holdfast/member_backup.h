// MemberBackup runs a member's continuous backup on threads of its own, and restores it for --restore-from-backup. It
// exists only with --backup-url.
#pragma once

#include <functional>
#include <memory>

#include "backup/restore.h"
#include "backup/uploader.h"
#include "cluster/member_status.h"
#include "config/config.h"
#include "monitor.pb.h"
#include "os/thread_executor.h"

namespace holdfast::app {

// Checks the backup's flags and files, and sends no request.
absl::Status check_backup_settings(const config::ServerConfig& config, env::FileSystem& files, const env::Clock& clock);

// True while a member that --restore-from-backup has started alone must not serve clients. The others still look empty,
// so they would restore the backup again if this member were cut off and replaced.
bool needs_second_voter(const cluster::MemberConfig& settings, const cluster::MemberStatus& status);

class MemberBackup {
 public:
  // Errors: those of check_backup_settings(). `config` must outlive the result.
  static absl::StatusOr<std::unique_ptr<MemberBackup>> open(const config::ServerConfig& config,
                                                            const cluster::Environment& environment);

  // Blocks, and makes the empty data directory that of a cluster of `founder` alone. Does nothing if there is no backup
  // and the flag allows that. `confirm` is asked before the last step.
  absl::Status restore(const cluster::MemberConfig& settings, const membership::MemberRecord& founder,
                       backup::ShowProgress progress, absl::FunctionRef<absl::Status()> confirm);

  // Must be called before the member starts.
  void attach(const consensus::BackupSource& source);
  backup::Uploader& uploader() { return *uploader_; }
  void describe(holdfastpb::InspectResponse::Backup& to);  // any thread
  // Must be called before the member stops. Waits a moment for the last upload, and ends the threads.
  void stop();

 private:
  MemberBackup(const config::ServerConfig& config, const cluster::Environment& environment)
      : config_(config), environment_(environment) {}

  const config::ServerConfig& config_;
  const cluster::Environment environment_;
  env::NullMetrics unexported_metrics_;
  backup::EncryptionKey key_;
  std::unique_ptr<backup::ObjectStore> log_store_, bulk_store_;
  std::unique_ptr<backup::Uploader> uploader_;
  os::ThreadExecutor log_thread_{"backup-log", environment_.clock}, bulk_thread_{"backup-bulk", environment_.clock};
};

}  // namespace holdfast::app
