// These functions open or create a member's write-ahead log (WAL) and database at startup, and load Raft's initial
// state from them (etcd server/etcdserver/bootstrap.go; MEM-01..13, DIR-01..06, WAL-14).
//
// They run once, before any executor of the member runs. No data is lost if a step returns an error.
//
// open_storage() opens the directory, the WAL and the backend. force_new_cluster() removes all other members for
// --force-new-cluster. defragment_at_start() rewrites a backend that has much free space.
// If necessary, open_storage() first converts etcd's files, or finishes the installation of a received snapshot.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "base/log.h"
#include "cluster/cluster_origin.h"
#include "cluster/member_config.h"
#include "env/file_system.h"
#include "membership/cluster.h"
#include "raft/raftpb.h"
#include "raft/storage.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// Step 1: creates missing directories, and checks that they are writable and that the data can be used. `has_log` is
// true if the member has run before.
struct DataDirectory {
  bool has_log = false;
  std::string backend;             // path of Holdfast's database; empty if there is none
  bool has_etcd_database = false;  // must be converted first, see datadir/takeover.h
};
absl::StatusOr<DataDirectory> prepare_data_directory(env::FileSystem& files, const cluster::MemberConfig& config);

// Step 2, before the backend is read: opens the WAL and determines the ids of the member and the cluster. A new member
// takes them from `origin`, an existing one from the WAL (MEM-13). A torn tail of the WAL is repaired; afterwards the
// WAL is ready for appending.
struct StoredLog {
  bool reopened = false;  // true if the WAL existed before this start
  // True if this process has bootstrapped the cluster, or may have joined one that was just restored from its backup.
  bool has_bootstrapped = false;
  MemberId member;
  ClusterId cluster;
  std::unique_ptr<wal::Wal> wal;
  raft::SnapshotMetadata snapshot;  // the snapshot that the WAL starts from, without its configuration
  bool is_trimmed = false;  // `snapshot` is instead a later applied entry, because the entries before it were too large
  wal::Contents contents;
  std::vector<MemberId> initial_members;                // only at the first start of a new cluster
  std::vector<membership::MemberRecord> known_members;  // only for a new member: known before its WAL lists them
  std::vector<membership::MemberRecord> remotes;        // only when joining: the members that the cluster reported
};
// Returns the new cluster that the flags describe, without contacting other members. FailedPrecondition if the cluster
// exists already, because its members must be contacted, or if the flags don't name this member.
absl::StatusOr<cluster::ClusterOrigin> origin_by_flags(const cluster::MemberConfig& config);
// Step 2 for a new member: creates its WAL. When a cluster is bootstrapped, the WAL is created atomically with its
// bootstrap entries, so a crash can't leave it without members.
absl::StatusOr<StoredLog> begin_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                    const cluster::ClusterOrigin& origin);
// Step 2 for an existing member: opens and reads its WAL. The database has the entries up to `applied`. They are
// trimmed if they exceed Thresholds::snapshot_log_bytes, as they can if etcd or a larger member wrote the WAL.
absl::StatusOr<StoredLog> reopen_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                     raft::EntryId applied = {});

// Returns the options for a member's WAL. That WAL raises the directory's format (data_format.h) before its first write,
// so a start that fails earlier still allows a downgrade. `files` must outlive the WAL.
wal::WalOptions wal_options(env::FileSystem& files, const cluster::MemberConfig& config);
// Returns the members in the configuration after the conf changes in `entries` are applied.
std::set<MemberId> members_of(const raft::ConfState& conf_state, const std::vector<raft::Entry>& entries);

// For --force-new-cluster, before step 3: drops the uncommitted entries, appends entries that remove all other members,
// and marks these as committed (MEM-14, TRP-59). `conf_state` and `consistent_index` are the backend's. DataLoss, with
// nothing changed, if the WAL ends before the commit index or before `consistent_index`. FailedPrecondition for a
// learner, whose new cluster would have no voter.
absl::Status force_new_cluster(StoredLog& log, Logger& logger, const raft::ConfState& conf_state,
                               Index consistent_index);

// Step 3: creates raft's storage. The configuration comes from the backend, not from the snapshot (MEM-07). DataLoss if
// the backend is older than the snapshot (DIR-06), or has applied entries that the WAL doesn't contain.
absl::StatusOr<std::unique_ptr<raft::MemoryStorage>> make_raft_storage(const StoredLog& log,
                                                                       const raft::ConfState& conf_state,
                                                                       Index consistent_index,
                                                                       const std::string& backend_path);

// open_storage() opens a member's data directory, WAL and backend before the member runs (etcd
// server/etcdserver/bootstrap.go). It creates them for a new member and reopens them for an existing one. If necessary,
// it converts etcd's files, or finishes installing a snapshot that was received before a crash.
struct OpenedStorage {
  StoredLog log;
  std::unique_ptr<backend::Engine> engine;
  bool is_taken_over = false;  // converted from etcd's format at this start
};

// Takes the arguments of Member::open(). Reads and writes files. An error loses no acknowledged data. If
// the WAL or the database is corrupt, startup::DataRepair can help.
absl::StatusOr<OpenedStorage> open_storage(const cluster::MemberConfig& config, const cluster::Environment& environment,
                                           const cluster::OpenEngine& open_engine,
                                           std::optional<cluster::ClusterOrigin> origin);

// defragment_at_start() rewrites a backend with much free space before the member serves requests
// (--bootstrap-defrag-threshold-megabytes; etcd server/etcdserver/bootstrap.go maybeDefragBackend; F-101). Defragments
// `engine` if that frees at least `threshold_bytes`; 0: never. Blocks on the disk. No other thread may commit to
// `engine` meanwhile.
absl::Status defragment_at_start(backend::Engine& engine, uint64_t threshold_bytes, Logger& log);

}  // namespace holdfast::datadir
