// An empty data directory doesn't prove that no cluster has existed: its volume may be missing. These functions consult
// and write the records that outlive the volumes, which are the backup's manifest and --founded-file. They block.
#pragma once

#include "member/backup_restore.h"

namespace holdfast::member {

struct FoundingRecords {
  env::FileSystem& files;
  const cluster::MemberConfig& config;
  backup::ObjectStore* backup = nullptr;   // null without --backup-url
  const RestoreSource* restore = nullptr;  // null without --restore-from-backup
};
// Returns why the member must not bootstrap the cluster: it would be empty, and a record says that it has existed, or
// can't be read. Changes nothing.
absl::Status check_may_bootstrap(const FoundingRecords& records);

// Creates --founded-file, unless that flag is unset or the file exists.
absl::Status record_founding(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::member
