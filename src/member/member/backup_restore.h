// BackupRestore restores the continuous backup into an empty data directory, for --restore-from-backup. It has two
// steps, prepare() and install(), so that Boot can confirm between them that the other members are still empty. All
// methods block. Not thread-safe.
#pragma once

#include <optional>
#include <string>

#include "backup/backup_options.h"
#include "backup/ownership.h"
#include "backup/restore.h"
#include "cluster/member_config.h"

namespace holdfast::member {

// What a member needs for its backup.
struct BackupParts {
  backup::Lane log, bulk;  // see backup::Uploader::Parts
  backup::BackupOptions options;
};

// What a member needs for --restore-from-backup. The store is only read.
struct RestoreSource {
  backup::ObjectStore& store;
  backup::UserKeys keys;
  std::string choice;          // the flag's value
  bool is_separate = false;    // it is --restore-source
  bool has_old_users = false;  // --restore-old-users
};

struct RestoreChoice {
  std::string timeline = {};
  backup::RestoreTarget target = {};
};
// Parses "latest", "if-any", a timeline, a time, a revision, or TIMELINE@TIME or TIMELINE@REVISION. Errors: InvalidArgument.
absl::StatusOr<RestoreChoice> parse_restore_choice(const std::string& text);

class BackupRestore {
 public:
  // `source`, `own` and `config` must outlive it. `open_engine` needn't fsync.
  BackupRestore(const RestoreSource& source, const std::optional<BackupParts>& own, const cluster::MemberConfig& config,
                const cluster::Environment& environment, cluster::OpenEngine open_engine);

  // Builds the database in a temporary directory. Does nothing if there is no backup and --restore-from-backup is
  // `if-any`.
  absl::Status prepare(backup::ShowProgress progress);
  // Turns the data directory into that of a cluster with `self` as its only member. If the process crashes meanwhile,
  // the next start deletes the partial result (datadir::discard_unfinished_restore()).
  absl::Status install(const membership::MemberRecord& self);
  // Call it last, even after an error.
  void remove_temporary_files();

 private:
  absl::Status check_for_leftover_flags(const backup::Manifest& manifest) const;

  const RestoreSource& source_;
  const std::optional<BackupParts>& own_;
  const cluster::MemberConfig& config_;
  env::RandomSource& random_;
  env::NullMetrics unexported_metrics_;
  const backup::RestoreWorkspace place_;
  std::optional<backup::RestorePoint> restored_;  // nullopt without a backup
  backup::RestoreOrigin origin_;
  Revision first_revision_;  // of the new cluster
};

}  // namespace holdfast::member
