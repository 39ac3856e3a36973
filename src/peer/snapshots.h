// SnapshotUpload sends snapshots to a peer, and receive_snapshot() writes an incoming one to disk; consensus/snapshot.h
// lists all steps. BufferedBytes buffers a request body within a memory limit that requests on the peer port share.
#pragma once

#include <cstddef>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "consensus/peers.h"
#include "http/http.h"
#include "peer/dialer.h"
#include "peer/peer_status.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

class RaftTransport;  // peer/raft_transport.h

// Body of the answer with status 413.
inline constexpr std::string_view kTooMuchPosted = "request body too large";

// The shared limit, in bytes. Used on the transport's thread only.
struct BufferedBytesLimit {
  const size_t max;
  size_t held = 0;
};

// Limits the memory for request bodies on the peer port: all requests that are being received share one limit. A buffer
// that counts its bytes against a BufferedBytesLimit. The limit must outlive it. Used on the limit's thread; only an
// empty buffer may be destroyed on another one.
class BufferedBytes {
 public:
  explicit BufferedBytes(BufferedBytesLimit& limit) : limit_(limit) {}
  ~BufferedBytes() { clear(); }
  BufferedBytes(const BufferedBytes&) = delete;
  BufferedBytes& operator=(const BufferedBytes&) = delete;

  // Appends `piece` and returns false if the shared limit is now exceeded; the caller must then call clear().
  bool append(std::string_view piece) {
    limit_.held += piece.size();
    bytes_.append(piece);
    return limit_.held <= limit_.max;
  }
  void clear() {
    if (bytes_.empty()) return;
    limit_.held -= bytes_.size();
    std::string().swap(bytes_);
  }
  const std::string& bytes() const { return bytes_; }

 private:
  BufferedBytesLimit& limit_;
  std::string bytes_;
};

// Sends snapshots, including the database file, to one peer (RAFT-17; etcd rafthttp/snapshot_sender.go). The background
// executor reads the file piece by piece, as fast as the peer accepts it, so only a few pieces are in memory. Used on
// the transport's thread only.
class SnapshotUpload {
 public:
  SnapshotUpload(const TransportEnvironment& world, MemberId remote, UrlPicker& picker, PeerStatus& status,
                 PeerSeries& series);
  // Reports unfinished snapshots as failed.
  ~SnapshotUpload();

  void send(consensus::OutgoingSnapshot snapshot);

 private:
  class Transfer;
  void finished(const std::shared_ptr<Transfer>& transfer, const absl::Status& outcome);

  const TransportEnvironment& world_;
  const MemberId remote_;
  UrlPicker& picker_;
  PeerStatus& status_;
  PeerSeries& series_;
  SnapshotSendSeries snapshots_;
  std::set<std::shared_ptr<Transfer>> transfers_;  // shared with their callbacks
};

// Receives a snapshot that a peer posts, and writes the database file to disk as it arrives (RAFT-17; etcd
// rafthttp/http.go snapshotHandler). The body is a raft message followed by the backend's file. Returns the sink for
// the body of `exchange`, and answers it. The raft message counts against `posted`, the limit shared with other posts.
// Must be called on the transport's thread.
std::unique_ptr<http::HttpBodySink> receive_snapshot(const RaftTransport& transport, BufferedBytesLimit& posted,
                                                     http::HttpExchangeRef exchange);

}  // namespace holdfast::peer
