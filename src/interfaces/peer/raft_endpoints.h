// Serves /raft and the paths below it on the peer port: messages, streams, snapshots and probes (RAFT-01..08, RAFT-16,
// RAFT-21; etcd rafthttp/http.go).
#pragma once

#include <memory>
#include <string_view>

#include "http/http.h"
#include "peer/member_gate.h"
#include "peer/raft_transport.h"
#include "peer/snapshot_receiver.h"
#include "peer/stream_codec.h"

namespace holdfast::peer {

inline constexpr std::string_view kStreamPrefix = "/raft/stream/";

// Used on the transport's thread only.
class RaftEndpoints final : public http::HttpHandler {
 public:
  // `posted_bytes_max` limits the bytes of all messages that are being received by HTTP POST, including those that
  // precede snapshots. A peer sends at most four posts at a time, of about 1 MiB each, so the default (one message of
  // maximum size) is enough. Without a `gate`, every sender counts as a member.
  explicit RaftEndpoints(RaftTransport& transport, size_t posted_bytes_max = kMessageBytesMax,
                         MemberGate* gate = nullptr)
      : transport_(transport), gate_(gate), posted_{posted_bytes_max} {}

  void handle(http::HttpExchangeRef exchange) override;
  std::unique_ptr<http::HttpBodySink> receive(const http::HttpExchangeRef& exchange) override;

 private:
  class Post;
  // Runs the checks that all handlers share. Returns false if it has responded with an error.
  bool admit(http::HttpExchange& exchange);
  void remember_sender(const http::HttpRequest& request);
  void serve_message(const http::HttpExchangeRef& exchange, std::string_view body);
  void serve_stream(const http::HttpExchangeRef& exchange, std::string_view path);
  void serve_probing(http::HttpExchange& exchange);

  RaftTransport& transport_;
  MemberGate* const gate_;
  BufferedBytesLimit posted_;
  SnapshotReceiver snapshots_{transport_, posted_};
};

}  // namespace holdfast::peer
