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
#include "cluster/member_config.h"
#include "env/file_system.h"
#include "membership/cluster.h"
#include "raft/raftpb.h"
#include "wal/wal.h"

namespace holdfast::datadir {

struct EtcdData {
  std::string source;  // what to import: the database, or a received snapshot that etcd hadn't moved there yet
  Index consistent;    // consistent index of `source`
  // The snapshot that the WAL starts from. If its .snap file is missing or corrupt, it has no data.
  raft::Snapshot snapshot;
  std::vector<raft::Entry> entries;               // after the snapshot, up to `consistent`
  std::vector<membership::MemberRecord> members;  // corrected (member_records.h)
  std::optional<membership::Version> cluster_version;
  // Why the database, although intact, doesn't match the WAL: it is ahead, or lacks a member's record.
  absl::Status mismatch;
  uint64_t converted_bytes = 0;  // an estimate of the size in Holdfast's format
};

// Checks whether the directory can be taken over; writes nothing. Errors, with the path and the reason: DataLoss,
// FailedPrecondition (newer than this server, or holds data of the v2 API), Aborted (etcd
// wrote to the database meanwhile).
absl::StatusOr<EtcdData> examine_etcd_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);
// Performs only one of those checks: that the WAL mentions a member listed in etcd's database. If it doesn't, both
// functions return an error for which is_foreign_log() is true.
absl::Status check_log_of_etcd(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);
bool is_foreign_log(const absl::Status& status);
// Returns ResourceExhausted unless the disk has space for `bytes` more, and for a member to run afterwards.
absl::Status check_space_for_takeover(env::FileSystem& files, const cluster::MemberConfig& config, uint64_t bytes);

// Performs the three steps. It calls `open_log`, unless holdfast.lmdb turns out to be the valid database; then it only
// sets etcd's aside. After an error before step 3, etcd can still start there. Errors: those above, Unavailable (etcd
// still runs), FailedPrecondition (holdfast.lmdb is newer than etcd's database).
absl::Status take_over_etcd_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                 const cluster::OpenEngine& open_engine, absl::FunctionRef<absl::Status()> open_log);
// Performs step 3 if there is a holdfast.lmdb. Unavailable if a process has either database open.
absl::Status finish_conversion(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

// Locks the newest WAL segment, so that neither etcd nor Holdfast can start. Unavailable if either is running.
absl::StatusOr<std::unique_ptr<env::File>> lock_log(const wal::WalEnvironment& environment,
                                                    const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
