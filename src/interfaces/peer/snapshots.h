// SnapshotUpload sends snapshots to a peer; consensus/snapshot.h lists all steps.
#pragma once

#include <memory>
#include <set>

#include "consensus/peers.h"
#include "peer/dialer.h"
#include "peer/peer_status.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

// Sends snapshots, including the database file, to one peer (RAFT-17; etcd rafthttp/snapshot_sender.go). The background
// executor reads the file piece by piece, as fast as the peer accepts it, so only a few pieces are in memory. Used on
// the transport's thread only.
class SnapshotUpload {
 public:
  SnapshotUpload(const TransportEnvironment& environment, MemberId remote, UrlPicker& picker, PeerStatus& status,
                 PeerSeries& series);
  // Reports unfinished snapshots as failed.
  ~SnapshotUpload();

  // Starts the upload. Its success or failure is reported to raft through PeerListener::report_snapshot().
  void send(consensus::OutgoingSnapshot snapshot);

 private:
  class Transfer;
  void finished(const std::shared_ptr<Transfer>& transfer, const absl::Status& outcome);

  const TransportEnvironment& environment_;
  const MemberId remote_;
  UrlPicker& picker_;
  PeerStatus& status_;
  PeerSeries& series_;
  SnapshotSendSeries snapshots_;
  std::set<std::shared_ptr<Transfer>> transfers_;  // shared with their callbacks
};

}  // namespace holdfast::peer
