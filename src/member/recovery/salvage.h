// Builds the database that a recovery plan describes: copies Plan::database, and applies the log entries to the copy
// with the member's own state machine. Runs on the caller's thread and blocks on the disk.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "apply/alarm_store.h"
#include "env/process.h"
#include "membership/cluster.h"
#include "recovery/recovery_plan.h"

namespace holdfast::recovery {

// What the new database contains.
struct Salvage {
  struct Change {
    Revision revision;
    std::string key;
    bool deleted = false;
  };
  Revision confirmed;               // the old cluster is known to have had the same data at this revision
  std::vector<Change> unconfirmed;  // all changes after it; the old cluster may or may not have committed them
  Revision revision;                // the current revision, including the unconfirmed changes
  int64_t keys = 0;
  bool has_auth = false;
  membership::RaftCluster cluster;  // the membership of the old cluster
  std::vector<apply::Alarm> alarms;
};

// Creates the database at `path`, which must not exist, and closes it. After an error, the caller must remove it.
absl::StatusOr<Salvage> salvage(const wal::WalEnvironment& environment, env::Process& process,
                                const cluster::OpenEngine& open_engine, const Plan& plan, const std::string& path);

}  // namespace holdfast::recovery
