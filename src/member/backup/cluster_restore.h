// restore_for_cluster() builds the database of a new cluster from a backup: the keys and leases of the restore point,
// with the latest users, roles and passwords (docs/decisions/0160). It blocks on the object store and the disk.
#pragma once

#include <string>

#include "backup/restore.h"

namespace holdfast::backup {

// `latest` are the users at the end of the timeline that is being written, which takes a second replay.
enum class Users : uint8_t { latest, of_restore_point };

struct ClusterRestore {
  const Catalog& catalog;
  const StoredTimeline& timeline;  // of `catalog`
  RestoreTarget target = {};
  Users users = Users::latest;
};

struct RestoredDatabase {
  RestorePoint restore_point;
  uint64_t entries = 0;  // that were replayed
  Index last_index;      // of the old cluster's log
  uint64_t users_digest = 0;
  std::string users_text;  // tells the operator which users the database has
};

// Leaves the database in place.database(), closed. Errors: those of restore(), and FailedPrecondition if the latest
// users can't be read or can't protect the restored data.
absl::StatusOr<RestoredDatabase> restore_for_cluster(const BackupReader& reader, const RestoreWorkspace& place,
                                                     const ClusterRestore& wanted);

}  // namespace holdfast::backup
