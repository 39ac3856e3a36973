// Checks whether a member can start in a data directory, without changing anything. The start makes the same checks.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "raft/raftpb.h"
#include "startup/bootstrap.h"
#include "startup/member_config.h"
#include "wal/wal.h"

namespace holdfast::startup {

// Returns what a data directory contains. DataLoss if there is a log, but no database.
absl::StatusOr<DataDirectory> look_at_data_directory(env::FileSystem& files, const MemberConfig& config);

// Returns the index of the log's last entry, or of its snapshot if there is none.
Index last_index(const StoredLog& log);

// Returns DataLoss if the backend is older than the log's snapshot (DIR-06), or has applied entries that the log
// doesn't contain.
absl::Status check_log_matches(const StoredLog& log, Index consistent_index, const std::string& backend_path);

struct DataCheck {
  bool is_etcd = false;  // the start would take it over
  // Why the log can't be read, why the database can't, and why they don't belong together.
  absl::Status log, database, both;

  // For a log and a database that can be read.
  raft::HardState state;
  Index snapshot;  // that the log starts from
  Index last;      // entry in the log
  Index applied;   // entry in the database
  Term snapshot_term;
  Term applied_term;                 // 0: unknown
  std::vector<raft::Entry> entries;  // after the snapshot
  std::string bbolt_file;  // etcd's database or a received snapshot, if a start would import it as the database
  wal::Metadata identity;  // usually known even for a damaged log; 0 otherwise

  bool can_start() const { return log.ok() && database.ok() && both.ok(); }
};

// Reads the log and the whole database. Only `data_dir` and `wal_dir` of the configuration matter. Errors: NotFound if
// no member has run there, Unavailable if one is running.
absl::StatusOr<DataCheck> check_data_directory(const wal::WalEnvironment& environment, const MemberConfig& config,
                                               const OpenEngine& open_engine);
// The same, but a missing log or a missing database counts as damage. NotFound if both are missing.
absl::StatusOr<DataCheck> read_data_directory(const wal::WalEnvironment& environment, const MemberConfig& config,
                                              const OpenEngine& open_engine);

}  // namespace holdfast::startup
