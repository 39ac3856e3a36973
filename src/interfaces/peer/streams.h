// These classes carry Raft messages between two members over long-lived HTTP responses, called streams (etcd
// rafthttp/stream.go). StreamReader reads from a stream that
// this member has opened, and StreamWriter writes to one that the peer has opened. Inbox passes the received messages
// to raft in batches, and pauses reading while raft has too many unprocessed ones.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "env/backoff.h"
#include "http/http.h"
#include "http/http_client.h"
#include "peer/dialer.h"
#include "peer/peer_status.h"
#include "peer/stream_codec.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

// Passes the messages from a peer's streams to raft in batches, and stops reading while raft has too many unprocessed
// ones. etcd drops messages beyond its channel's 4096 (RAFT-15); this inbox slows the peer down by flow control
// instead. Used on the transport's thread only.
class Inbox {
 public:
  Inbox(const TransportEnvironment& environment, MemberId remote);
  ~Inbox();

  // Passes `messages` to raft. Drops the stream's keep-alives (link heartbeats), messages from removed members and
  // messages for another member (RAFT-12, RAFT-21).
  void deliver(std::vector<raft::Message> messages);
  // True while raft has too many unprocessed messages. The caller should then stop reading and call on_capacity().
  bool full() const;
  // Runs `resume` once, on the transport's thread, when raft has processed some messages. full() may still be true:
  // check it again.
  void on_capacity(Task resume);

 private:
  struct Backlog;

  const TransportEnvironment& environment_;
  const MemberId remote_;
  std::shared_ptr<Backlog> backlog_;  // shared with the batches that raft hasn't processed yet
};

// Returns roughly how many bytes of memory a message takes.
size_t footprint(const raft::Message& message);

enum class StreamType : uint8_t { message, msgapp };
std::string_view stream_name(StreamType type);  // for logs: "stream Message", "stream MsgApp v2"
std::string_view stream_path(StreamType type);  // "/raft/stream/message", "/raft/stream/msgapp"

// Writes raft messages to a stream that a peer has opened to this member (RAFT-06, RAFT-08, RAFT-12; etcd
// rafthttp/stream.go streamWriter). Uses one connection at a time: a new one replaces the old one. Used on the
// transport's thread only.
class StreamWriter {
 public:
  StreamWriter(const TransportEnvironment& environment, MemberId remote, StreamType type, PeerStatus& status,
               PeerSeries& series, cluster::IncarnationGate& gate);
  ~StreamWriter();

  // Responds to `exchange` with 200 and starts a body that doesn't end.
  void attach(http::HttpExchangeRef exchange);
  // True while a stream is attached, unless this process has stalled for so long that the reader has given it up.
  bool working() const { return connection_ != nullptr && environment_.thread.now() < expires_; }
  // Queues `message`. Returns false and leaves it unchanged if the queue is full. Must only be called while working().
  // Call flush() to send the queued messages. On a slow connection, the rest follows as the connection drains.
  bool send(raft::Message& message);
  void flush();

 private:
  struct Connection;

  void detach();
  void on_lost();
  void encode(const raft::Message& message);
  void pump();
  size_t& waiting_bytes(const raft::Message& of_kind) {
    return of_kind.type == raft::MessageType::prop ? proposal_bytes_ : waiting_bytes_;
  }
  void schedule_beat();
  void beat();

  const TransportEnvironment& environment_;
  const MemberId remote_;
  const StreamType type_;
  PeerStatus& status_;
  PeerSeries& series_;
  cluster::IncarnationGate& gate_;

  std::shared_ptr<Connection> connection_;  // shared with the callbacks of its exchange
  MsgAppEncoder encoder_;
  std::string encoded_;  // since the last flush
  std::deque<raft::Message> waiting_;
  size_t waiting_bytes_ = 0;  // without proposals
  size_t proposal_bytes_ = 0;
  env::TimerId heartbeat_ = 0;
  env::Instant expires_;  // without another heartbeat
};

// Reads raft messages from a stream that this member opens to a peer, and dials again when the stream ends (RAFT-06,
// RAFT-07, RAFT-13; etcd rafthttp/stream.go streamReader). Used on the transport's thread only.
class StreamReader {
 public:
  struct Parts {
    UrlPicker& picker;
    PeerStatus& status;
    PeerSeries& series;
    Inbox& inbox;
    cluster::IncarnationGate& gate;
  };
  StreamReader(const TransportEnvironment& environment, MemberId remote, StreamType type, Parts parts);
  ~StreamReader();

 private:
  class Sink;
  struct Dial;  // one attempt, and its connection

  void dial();
  void on_head(const http::HttpResponse& head);
  bool admit_sender();
  void on_piece(std::string_view bytes);
  void on_done(const absl::Status& status, const http::HttpResponse& response);
  // True if the peer responded that this member was removed from the cluster.
  bool says_removed(const http::HttpResponse& response) const;
  // Handles an error response: logs it as etcd does, reports a removal to the host, and returns the reason.
  std::string refused(const http::HttpResponse& response);
  void lost(std::string_view action, std::string_view reason);
  void drop_dial();
  void watch_silence();
  void wait_for_capacity();

  const TransportEnvironment& environment_;
  const MemberId remote_;
  const StreamType type_;
  Parts parts_;

  std::shared_ptr<Dial> dial_;  // shared with its client's callbacks
  std::unique_ptr<StreamDecoder> decoder_;
  bool established_ = false;
  bool paused_ = false;
  env::Instant dialled_at_;
  env::Instant heard_at_;
  // The maximum is low, because an empty member listens only briefly for a running cluster (startup::AutoFinder).
  env::Backoff backoff_{environment_.settings.redial_interval, 3 * environment_.settings.redial_interval};
  env::TimerId redial_ = 0;
  env::TimerId silence_ = 0;
};

}  // namespace holdfast::peer
