// These functions fill a backend from a database in etcd's format, such as a received snapshot, and finish an import
// that a crash has interrupted.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "backend/engine.h"
#include "base/log.h"
#include "base/thresholds.h"
#include "cluster/member_config.h"
#include "env/file_system.h"
#include "membership/lineage.h"
#include "raft/raftpb.h"

namespace holdfast::datadir {

// Durably fills `successor`, the new database that will replace the current one, with the state in the bbolt file
// `path`, which belongs to `snapshot`. Members before 3.5 don't store the term, and may store an older index (BKT-03);
// both are then taken from `snapshot`. Returns Cancelled if `cancelled` returns true. With Source::consumed, the
// imported parts of the file are freed as the import proceeds, which destroys the file.
// `digest`, from an earlier read of the file, saves the import from computing it.
absl::Status import_snapshot(env::FileSystem& files, const std::string& path, const raft::SnapshotMetadata& snapshot,
                             backend::Engine& successor, absl::FunctionRef<bool()> cancelled,
                             const Thresholds& thresholds = {}, backend::Source source = backend::Source::kept,
                             std::optional<backend::RecordsDigest> digest = std::nullopt);

// Returns ResourceExhausted if the disk has no space to import the received file `path`, whose records need
// `imported_bytes`.
absl::Status check_space_for_import(env::FileSystem& files, const std::string& path, uint64_t imported_bytes);

// Imports a snapshot that another member has sent, and corrects the member records (member_records.h). `successor` must
// come from Engine::resume_successor(), with the snapshot's index. If the disk has no space for both files, the
// received file is freed piece by piece during the import. After ResourceExhausted or a crash, call it again to resume
// the import.
absl::Status import_received_snapshot(env::FileSystem& files, const std::string& path, const raft::Snapshot& snapshot,
                                      backend::Engine& successor, absl::FunctionRef<bool()> cancelled, Logger& log,
                                      const Thresholds& thresholds = {});

// Returns the consistent index that the backend has stored; 0 if there is none.
Index consistent_index_of(backend::Engine& engine);
raft::EntryId last_applied_of(backend::Engine& engine);  // the same with its term
membership::Lineage lineage_of(backend::Engine& engine);
// The result is empty if the records are unreadable.
membership::Lineage lineage_of(backend::DatabaseFile& database);

// Repairs the backend at startup if a crash came after a snapshot was received and before its backend was in place
// (SNP-04, TRP-54; etcd RecoverSnapshotBackend). If `engine` is behind the WAL's snapshot and the received file exists,
// returns a new backend with the file's state. Otherwise returns `engine`. If the file is corrupt, it and
// the partial import are deleted, and the member must fetch a database.
absl::StatusOr<std::unique_ptr<backend::Engine>> recover_snapshot_backend(env::FileSystem& files,
                                                                          const cluster::MemberConfig& config,
                                                                          const raft::SnapshotMetadata& snapshot,
                                                                          std::unique_ptr<backend::Engine> engine,
                                                                          Logger& log);

// Returns whether this server can read a backend with this schema version: not a newer one, such as "3.8.0".
bool is_known_storage_version(std::string_view text);

// Reads the .snap file that belongs to `snapshot`. If the file is missing or corrupt, returns a raft::Snapshot with
// only the given metadata.
absl::StatusOr<raft::Snapshot> with_snap_file(env::FileSystem& files, Logger& log, const std::string& snap_dir,
                                              const raft::SnapshotMetadata& snapshot);

}  // namespace holdfast::datadir
