// DatabaseFetcher downloads another member's whole database at startup. It is the last resort of a repair
// (data_repair.h). The download becomes a received snapshot (Raft paper 7): once the WAL records it, startup installs it
// (datadir/snapshot_import.h). Use it on the executor of `peers`, which may block on the disk.
#pragma once

#include <string>

#include "consensus/received_snapshots.h"
#include "startup/repair_peers.h"

namespace holdfast::startup {

class DatabaseFetcher {
 public:
  // The arguments must outlive this object.
  DatabaseFetcher(RepairPeers& peers, const wal::WalEnvironment& environment, const cluster::MemberConfig& config)
      : peers_(peers), environment_(environment), config_(config) {}

  // Makes one attempt to download and verify a database that has applied at least `needed`. One at a time.
  env::Async<absl::StatusOr<raft::Snapshot>> fetch(std::string url, Index needed);
  // Makes the next open install the download in place of a corrupt database. The WAL must be intact, and keeps its
  // entries and its vote.
  absl::Status replace_database();

 private:
  env::Async<absl::Status> download(Index needed);
  absl::Status take_snapshot(const cluster::RepairResponse& response, Index needed);
  absl::Status take_piece(const cluster::RepairResponse& response);
  absl::Status place_download();
  uint64_t make_space(uint64_t bytes);
  std::string download_path() const { return config_.snap_dir() + "/tmp0"; }

  RepairPeers& peers_;
  const wal::WalEnvironment& environment_;
  const cluster::MemberConfig& config_;
  std::string url_;
  raft::Snapshot snapshot_;
  uint64_t bytes_ = 0, imported_bytes_ = 0;  // of the download, and of its import
  consensus::SnapshotDownload download_;
};

}  // namespace holdfast::startup
