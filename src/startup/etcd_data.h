// Imports data in etcd's format: the data directory of an etcd member, and database files that were received as
// snapshots. Also finishes a snapshot import that a crash interrupted,
// reads a backend's consistent index and checks its schema version.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "base/log.h"
#include "base/thresholds.h"
#include "env/file_system.h"
#include "membership/cluster.h"
#include "raft/raftpb.h"
#include "startup/bootstrap.h"
#include "startup/member_config.h"
#include "wal/wal.h"

namespace holdfast::startup {

// import_snapshot() converts a received snapshot file to a backend, and recover_snapshot_backend() repeats that after a
// crash.

// Fills `successor` durably with the state in the bbolt file `path`, which belongs to `snapshot`. Members before 3.5
// don't store the term, and may store an older index (BKT-03); both are then taken from `snapshot`. Returns Cancelled
// if `cancelled` returns true.
absl::Status import_snapshot(env::FileSystem& files, const std::string& path, const raft::SnapshotMetadata& snapshot,
                             backend::Engine& successor, absl::FunctionRef<bool()> cancelled,
                             const Thresholds& thresholds = {});

// The same for a snapshot that another member has sent. Also corrects the member records (member_records.h).
absl::Status import_received_snapshot(env::FileSystem& files, const std::string& path, const raft::Snapshot& snapshot,
                                      backend::Engine& successor, absl::FunctionRef<bool()> cancelled, Logger& log,
                                      const Thresholds& thresholds = {});

// Returns the consistent index that the backend has stored; 0 if there is none.
Index consistent_index_of(backend::Engine& engine);

// Repairs the backend at startup if a crash came after a snapshot was received and before its backend was in place
// (SNP-04, TRP-54; etcd RecoverSnapshotBackend). If `engine` is behind the log's snapshot and the received file exists,
// returns a new backend with the file's state. Otherwise returns `engine`.
absl::StatusOr<std::unique_ptr<backend::Engine>> recover_snapshot_backend(env::FileSystem& files,
                                                                          const std::string& snap_dir,
                                                                          const raft::SnapshotMetadata& snapshot,
                                                                          std::unique_ptr<backend::Engine> engine,
                                                                          Logger& log);

// Returns whether this server can read a backend with this schema version: not a newer one, such as "3.8.0".
bool is_known_storage_version(std::string_view text);

// Imports a data directory that etcd wrote (DIR-01, DIR-06, SNP-04, TRP-58, VER-04, VER-05). etcd's log and snapshot
// files are used unchanged. Its database, member/snap/db, is copied into Holdfast's backend and then renamed to
// db.etcd-{consistent index}, so that etcd can't start again with an old database and a newer log.
//
// The rename is the last step; until then, every start repeats the import. After a crash, the directory is therefore
// either still etcd's, with additional files that etcd ignores, or completely imported. If the import fails, etcd can
// still use the directory.
struct EtcdData {
  std::string database;       // member/snap/db
  std::string source;         // what to import: `database`, or a received snapshot that etcd hadn't moved there yet
  Index consistent;           // consistent index of `source`
  raft::SnapshotMetadata at;  // the snapshot that the log starts from; without its configuration
  // The same from its .snap file. If that is missing or damaged, there is no data, and the configuration is the log's.
  raft::Snapshot snapshot;
};

// Returns the other members if the directory is etcd's and its cluster may have members before 3.5, so that they can be
// asked before anything is changed. Otherwise, and after an error, returns none.
std::vector<membership::MemberRecord> possibly_old_peers(const wal::WalEnvironment& environment,
                                                         const MemberConfig& config);

// Returns whether etcd's database has applied no entry.
absl::StatusOr<bool> has_empty_database(env::FileSystem& files, const MemberConfig& config);
// Renames etcd's database if it is empty. Returns false if it isn't. An etcd that is started on Holdfast's directory by
// mistake creates such a database, and then ends.
absl::StatusOr<bool> set_aside_empty_database(const wal::WalEnvironment& environment, const MemberConfig& config);

// Checks whether the directory can be imported; writes nothing. Errors, with the path and the reason: Unavailable (etcd
// is still running on it), DataLoss, FailedPrecondition (newer than this server, or holds data of the v2 API).
absl::StatusOr<EtcdData> examine_etcd_data(const wal::WalEnvironment& environment, const MemberConfig& config);

// Imports the database and returns the engine that holds it. `log` must be open. `engine` must be the one at
// config.backend_path(), with any content. FailedPrecondition if that content is newer than etcd's database.
absl::StatusOr<std::unique_ptr<backend::Engine>> take_over_etcd_data(const EtcdData& data,
                                                                     const wal::WalEnvironment& environment,
                                                                     const MemberConfig& config, const StoredLog& log,
                                                                     std::unique_ptr<backend::Engine> engine);

}  // namespace holdfast::startup
