// DatabaseFetcher replaces a corrupt database with a copy from another member, before the member starts
// (docs/decisions/0096).
//
// The WAL is kept, because Raft's safety depends on its entries and vote. The database is derived from committed
// entries alone, so any member's copy will do if it is at least as recent as the WAL's last snapshot. The fetcher
// records it in the WAL like a received snapshot (Raft paper 7), and startup then installs it
// (datadir/snapshot_import.h).
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/task.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "cluster/repair_messages.h"
#include "env/executor.h"
#include "raft/raftpb.h"
#include "wal/wal.h"

namespace holdfast::startup {

// What an operator can do about corruption that no other member can repair.
std::string advice_without_peers(const cluster::MemberConfig& config);

// The inputs of a repair, as read from the WAL.
struct RepairSources {
  wal::Metadata self;  // this member's ID and cluster ID
  Index needed;        // index of the WAL's last snapshot; the fetched database must be at least this recent
  std::vector<std::string> urls = {};  // of the other members
};
// Finds the members to fetch a database from, using the WAL, the flags and any readable data. Changes nothing. Fails if
// the WAL can't be read.
absl::StatusOr<RepairSources> find_repair_sources(const wal::WalEnvironment& environment,
                                                  const cluster::MemberConfig& config);

// Runs on `executor`, which may block on the disk. Must be destroyed there, or after it has stopped.
class DatabaseFetcher {
 public:
  struct Parts {
    env::Executor& executor;
    cluster::RemoteCluster& remote;
    wal::WalEnvironment environment;
  };
  DatabaseFetcher(Parts parts, cluster::MemberConfig config) : parts_(parts), config_(std::move(config)) {}

  // `corruption` is the error of Member::open(). Queries the other members in turn until one sends its database, and
  // then calls `done` with OK; the member can be opened again. If there are no others, `done` gets `corruption` with
  // advice. Any thread, once.
  void fetch(absl::Status corruption, UniqueFunction<void(absl::Status)> done);

 private:
  void send_request(cluster::RepairRequest request,
                    absl::Status (DatabaseFetcher::*take)(const cluster::RepairResponse&));
  void query_next_peer();
  void request_piece();
  absl::Status take_snapshot(const cluster::RepairResponse& response);
  absl::Status take_piece(const cluster::RepairResponse& response);
  void on_failure(const absl::Status& status);
  absl::Status place_download();
  absl::Status replace_database();
  absl::Status make_space(uint64_t bytes, bool has_replacement);
  std::string download_path() const { return config_.snap_dir() + "/tmp0"; }

  const Parts parts_;
  const cluster::MemberConfig config_;
  absl::Status corruption_;
  UniqueFunction<void(absl::Status)> done_;
  RepairSources sources_;
  size_t asked_ = 0;  // attempts so far
  env::Instant next_warning_;

  // The current attempt.
  std::string url_;
  raft::Snapshot snapshot_;
  uint64_t bytes_ = 0, written_ = 0;
  int retries_left_ = 0;  // for the next piece
  std::unique_ptr<env::File> file_;
};

}  // namespace holdfast::startup
