// restore_backup() implements `holdfastutl backup restore`: it creates a data directory or a snapshot file with the
// state at a point of a continuous backup.
#pragma once

#include <string>

#include "offline/readable_backup.h"
#include "offline/snapshot_restore.h"

namespace holdfast::offline {

struct PointInTimeOptions {
  std::string timeline = {};  // empty: the one that has the target
  backup::RestoreTarget target = {};
  std::string output = {};  // the snapshot file to create; empty: the data directory of `member`
  RestoreOptions member = {};
  uint64_t new_revision = 0;  // 0: none was given
  bool keeps_revision = false;
  bool restores_old_users = false;  // those of the restore point, instead of the latest
};

// Returns the first revision of the restored cluster, or 0 if it keeps its revision. The default depends on the time,
// so a cluster of several members needs `new_revision`. Errors: InvalidArgument.
absl::StatusOr<Revision> choose_revision(const recovery::ToolEnvironment& tool, const PointInTimeOptions& options,
                                         const backup::Catalog& catalog, const backup::Manifest& manifest);

absl::Status restore_backup(const recovery::ToolEnvironment& tool, env::NameResolver& names, ReadableBackup& source,
                            const PointInTimeOptions& options);

}  // namespace holdfast::offline
