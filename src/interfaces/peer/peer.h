// Exchanges raft messages and snapshots with one other member. An outgoing message uses a stream if the peer has opened
// one, otherwise an HTTP POST (a "post") (RAFT-14, RAFT-15; etcd rafthttp/peer.go).
//
// Pipeline sends the posts, one HTTP request per message. Remote takes the place of Peer for a member that isn't in the
// local member list yet, and uses posts only. check_post_response() checks whether a peer accepted a post.
#pragma once

#include <array>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "http/http_client.h"
#include "peer/dialer.h"
#include "peer/peer_status.h"
#include "peer/snapshots.h"
#include "peer/streams.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

// Posts raft messages to a member, one HTTP request for each (RAFT-15, RAFT-16; etcd rafthttp/pipeline.go). Used while
// a peer has no stream open, and for members that aren't peers yet. Used on the transport's thread only.
class Pipeline {
 public:
  Pipeline(const TransportEnvironment& environment, MemberId remote, UrlPicker& picker, PeerStatus& status,
           PeerSeries& series);
  ~Pipeline();

  // Queues `message`. Returns false and leaves it unchanged if the queue is full. A proposal displaces a response.
  bool send(raft::Message& message);

 private:
  // Maximum number of concurrent posts. Each uses its own connection.
  static constexpr size_t kLanes = 4;
  struct Lane;

  void start(const std::shared_ptr<Lane>& lane);
  void finish(const std::shared_ptr<Lane>& lane, const absl::Status& status, const http::HttpResponse& response);

  const TransportEnvironment& environment_;
  const MemberId remote_;
  UrlPicker& picker_;
  PeerStatus& status_;
  PeerSeries& series_;
  std::array<std::shared_ptr<Lane>, kLanes> lanes_;  // shared with the callbacks of their clients
  std::deque<raft::Message> waiting_;
};

// Returns OK if the peer accepted a post. Otherwise logs the reason and returns an error with etcd's text (etcd:
// checkPostResponse). A response to a post never means that this member was removed: only a stream's response does
// (StreamReader).
absl::Status check_post_response(const TransportEnvironment& environment, MemberId remote,
                                 const http::HttpResponse& response, const std::string& url);

// The connections to one other member: its streams, pipeline, snapshot uploads and probes. Used on the transport's
// thread only.
class Peer {
 public:
  // `status` and `gate` must outlive the peer.
  Peer(const TransportEnvironment& environment, MemberId id, const std::vector<std::string>& urls, PeerSeries& series,
       PeerStatus& status, cluster::IncarnationGate& gate);
  ~Peer();

  // Queues or drops `message`. A dropped message is counted, logged and reported to raft. Call flush() after the last
  // message of a batch.
  void send(raft::Message& message);
  void flush();
  void send_snapshot(consensus::OutgoingSnapshot snapshot) { snapshots_.send(std::move(snapshot)); }
  // Replaces the member's peer URLs.
  void update(const std::vector<std::string>& urls);
  // Returns false, and responds with kConflict, unless the request comes from the process that holds this ID.
  bool admit(http::HttpExchange& exchange);
  // The peer has opened a stream of this type; messages are now written to it.
  void attach(StreamType type, http::HttpExchangeRef exchange);

 private:
  void probe_from(const std::vector<std::string>& urls);

  const TransportEnvironment& environment_;
  const MemberId id_;
  PeerSeries& series_;
  PeerStatus& status_;
  UrlPicker picker_;
  cluster::IncarnationGate& gate_;
  Inbox inbox_;
  StreamWriter msgapp_writer_;
  StreamWriter message_writer_;
  Pipeline pipeline_;
  SnapshotUpload snapshots_;
  StreamReader msgapp_reader_;
  StreamReader message_reader_;
  std::vector<std::unique_ptr<Prober>> probers_;
};

// A member that isn't in the local member list yet, because it is joining or the local log lags behind. Messages go to
// it as single posts only (RAFT-23).
class Remote {
 public:
  Remote(const TransportEnvironment& environment, MemberId id, const std::vector<std::string>& urls);
  void send(raft::Message& message);

 private:
  const TransportEnvironment& environment_;
  const MemberId id_;
  PeerSeries series_;
  PeerStatus status_;
  UrlPicker picker_;
  Pipeline pipeline_;
};

}  // namespace holdfast::peer
