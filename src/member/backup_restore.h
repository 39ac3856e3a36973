// BackupRestore restores the continuous backup into an empty data directory, for --restore-from-backup. It has two
// steps, prepare() and install(), so that Boot can confirm between them that the other members are still empty. All
// methods block. Not thread-safe.
#pragma once

#include <optional>
#include <string>

#include "backup/restore.h"
#include "backup/uploader.h"
#include "cluster/member_config.h"

namespace holdfast::member {

// What a member needs for its backup.
struct BackupParts {
  // Each is an executor with its object store client. `log` uploads log entries; `bulk` handles snapshots, deletions
  // and the restore.
  backup::Uploader::Lane log, bulk;
  backup::Uploader::Options options;
  std::string url;             // the backup's location, used only in log messages
  std::string directory = {};  // the backup's path if it is a local directory; otherwise empty
};

class BackupRestore {
 public:
  // `backup` and `config` must outlive it. `open_engine` needn't fsync.
  BackupRestore(const BackupParts& backup, const cluster::MemberConfig& config, const cluster::Environment& environment,
                cluster::OpenEngine open_engine);

  // Builds the database in a temporary directory. Does nothing if there is no backup and --restore-from-backup is
  // `if-any`.
  absl::Status prepare(backup::ShowProgress progress);
  // Turns the data directory into that of a cluster with `self` as its only member. If the process crashes meanwhile,
  // the next start deletes the partial result (datadir::discard_unfinished_restore()).
  absl::Status install(const membership::MemberRecord& self);
  // Call it last, even after an error.
  void remove_temporary_files();

 private:
  const BackupParts& backup_;
  const cluster::MemberConfig& config_;
  env::NullMetrics unexported_metrics_;
  const backup::RestoreWorkspace place_;
  std::optional<backup::RestorePoint> restored_;  // nullopt without a backup
  Revision first_revision_;                       // of the new cluster
};

}  // namespace holdfast::member
