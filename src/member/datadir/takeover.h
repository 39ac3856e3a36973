// These functions take over a data directory that etcd wrote (DIR-01, DIR-06, SNP-04, TRP-58, VER-04, VER-05). etcd's
// WAL and snapshot files are used unchanged. Its database is converted in three steps:
//
//  1. member/snap/db is copied to holdfast.lmdb. etcd can still use the directory, and startup repeats this step.
//  2. The WAL is opened. db is preserved under a second name, db.etcd-{consistent index}.
//  3. holdfast.lmdb replaces db. etcd rejects that file, so it can't start with an old database and a newer WAL.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "cluster/member_config.h"
#include "env/file_system.h"
#include "membership/cluster.h"
#include "raft/raftpb.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// What examine_etcd_data() has found in etcd's data directory.
struct EtcdData {
  std::string source;  // path of the file to import: etcd's database, or a received snapshot not yet installed
  Index consistent;    // consistent index of `source`
  // The snapshot that the WAL starts from. If its .snap file is missing or corrupt, it has no data.
  raft::Snapshot snapshot;
  std::vector<raft::Entry> entries;               // after the snapshot, up to `consistent`
  std::vector<membership::MemberRecord> members;  // corrected (member_records.h)
  std::optional<membership::Version> cluster_version;
  // Why the database, although intact, doesn't match the WAL: it is ahead, or lacks a member's record.
  absl::Status mismatch;
  uint64_t converted_bytes = 0;                  // an estimate of the size in Holdfast's format
  std::optional<backend::RecordsDigest> digest;  // of `source`
};

// Checks whether the directory can be taken over; writes nothing. Errors, with the path and the reason: DataLoss,
// FailedPrecondition (newer than this server, or holds data of the v2 API), Aborted (etcd
// wrote to the database meanwhile).
absl::StatusOr<EtcdData> examine_etcd_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);
// Checks only that etcd's WAL and database belong to the same cluster: the WAL must mention a member that the database
// lists. examine_etcd_data() includes this check.
absl::Status check_log_of_etcd(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);
// True if `status`, from check_log_of_etcd() or examine_etcd_data(), says that the WAL belongs to another cluster.
bool is_foreign_log(const absl::Status& status);
// Returns ResourceExhausted unless the disk has space for `bytes` more, and for a member to run afterwards.
absl::Status check_space_for_takeover(env::FileSystem& files, const cluster::MemberConfig& config, uint64_t bytes);

// Performs the three steps at the top of this file; `open_log` must open the WAL for step 2. After an error before step
// 3, etcd can still start from the directory. Special case: if holdfast.lmdb has data and etcd's database is empty
// (etcd was started here by mistake), it only renames db to db.empty, and doesn't call `open_log`. Errors: those of
// examine_etcd_data() and check_space_for_takeover(), Unavailable (etcd still runs), FailedPrecondition (holdfast.lmdb
// is newer than etcd's database).
absl::Status take_over_etcd_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                 const cluster::OpenEngine& open_engine,
                                 absl::FunctionRef<absl::Status(raft::EntryId applied)> open_log);
// Renames holdfast.lmdb to db (step 3), if it exists. A file without checksums gets them first, so that the version that
// wrote it can still start if that fails. Unavailable if a process has either database open.
absl::Status finish_conversion(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                               const cluster::OpenEngine& open_engine);

// Locks the newest WAL segment, so that neither etcd nor Holdfast can start. Unavailable if either is running.
absl::StatusOr<std::unique_ptr<env::File>> lock_log(const wal::WalEnvironment& environment,
                                                    const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
