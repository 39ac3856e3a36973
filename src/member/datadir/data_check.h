// These functions check whether a member can start from a data directory, without changing anything. Startup performs
// the same checks.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "cluster/member_config.h"
#include "datadir/bootstrap.h"
#include "membership/version.h"
#include "raft/raftpb.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// Returns which databases a data directory contains, but doesn't look for the WAL. FailedPrecondition if it has two
// Holdfast databases.
absl::StatusOr<DataDirectory> find_databases(env::FileSystem& files, const cluster::MemberConfig& config);
// Like find_databases(), but also sets `has_log`. DataLoss if there is a WAL but no database.
absl::StatusOr<DataDirectory> inspect_data_directory(env::FileSystem& files, const cluster::MemberConfig& config);

// Returns the index of the WAL's last entry, or of its snapshot if there is none.
Index last_index(const StoredLog& log);

// Returns the index of the last applied entry; 0 if there is none.
absl::StatusOr<Index> consistent_index_of(backend::DatabaseFile& database);

// Returns DataLoss if the WAL, which ends at `last`, lacks entries that the database has applied.
absl::Status check_log_reaches(Index last, Index consistent_index);
// Returns DataLoss if the backend is older than the WAL's snapshot (DIR-06), or has applied entries that the WAL
// doesn't contain.
absl::Status check_log_matches(const StoredLog& log, Index consistent_index, const std::string& backend_path);

// Returns an error with wal::Fault::corrupt if a segment that startup reads is corrupt, or if the WAL has lost its end.
// A torn tail is no error. The member must be stopped.
absl::Status check_log_intact(env::FileSystem& files, const cluster::MemberConfig& config);

// True if the database of the member `self` is known to differ from those of the others, by its marker or by a CORRUPT
// alarm. Its checksums prove nothing then. Also true if an I/O error hides the answer. `database_path` is
// DataCheck::backend_file, or empty for the usual path.
bool has_diverged(env::FileSystem& files, const cluster::MemberConfig& config, MemberId self,
                  const std::string& database_path = {});

struct DataCheck {
  bool is_etcd = false;    // the database is in etcd's format, and startup would convert it
  bool is_in_use = false;  // a running process has locked the WAL or the database
  // `log`: why the WAL can't be read. `database`: why the database can't be read. `both`: why the two don't match. Each
  // is OK if there is no such problem.
  absl::Status log, database, both;
  // An error if one of the database's two meta pages is unusable, so that the last commit may be missing. Startup
  // repairs this.
  absl::Status other_state;
  bool lacks_checksums = false;  // the database predates them, and startup would add them
  absl::Status checksums;        // why that would fail; startup then exits without trying a repair

  // For a WAL and a database that can be read.
  raft::HardState state;
  Index snapshot;  // index of the snapshot that the WAL starts from
  Index last;      // index of the last entry in the WAL
  Index applied;   // index of the last entry applied to the database
  Term snapshot_term;
  Term applied_term;                 // 0: unknown
  std::vector<raft::Entry> entries;  // after the snapshot; by default without their payloads
  std::string bbolt_file;       // etcd's database or a received snapshot, if startup would import it as the database
  std::string backend_file;     // otherwise: Holdfast's database
  uint64_t takeover_bytes = 0;  // if `is_etcd`: the estimated size of the converted database
  std::vector<membership::MemberRecord> members;  // as startup would have them
  std::optional<membership::Version> cluster_version;
  wal::Metadata identity;  // member and cluster ID, usually readable even from a corrupt WAL; otherwise 0

  bool can_start() const { return log.ok() && database.ok() && both.ok() && checksums.ok(); }
};

// Reads the WAL and the whole database, even while a member runs. Only `data_dir` and `wal_dir` of the configuration
// matter. NotFound if no member has run there, FailedPrecondition if WAL and database belong to different clusters.
absl::StatusOr<DataCheck> check_data_directory(const wal::WalEnvironment& environment,
                                               const cluster::MemberConfig& config,
                                               const cluster::OpenBackendFile& open_backend);
// Like check_data_directory(), but reports a missing WAL or database in DataCheck::log or DataCheck::database instead
// of failing. NotFound if both are missing.
absl::StatusOr<DataCheck> read_data_directory(const wal::WalEnvironment& environment,
                                              const cluster::MemberConfig& config,
                                              const cluster::OpenBackendFile& open_backend,
                                              const wal::OmitsPayload& omits_payload = wal::omit_all);

// What the database says about the other members, so that they can be queried before anything is changed.
struct StoredPeers {
  std::optional<membership::Version> cluster_version;
  std::vector<membership::MemberRecord> members;  // without this one
};
// Reads the other members from the database file `path`. Falls back to --initial-cluster if the database doesn't list
// this member, as after a restore by etcdctl 3.4.
absl::StatusOr<StoredPeers> read_stored_peers(const wal::WalEnvironment& environment,
                                              const cluster::MemberConfig& config, const std::string& path);

}  // namespace holdfast::datadir
