#include "peer/raft_endpoints.h"

#include <utility>

#include "base/errors.h"
#include "consensus/member_info.h"
#include "fmt/format.h"
#include "http/http_replies.h"
#include "membership/version.h"
#include "peer/headers.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

namespace {

constexpr std::string_view kMessagePath = "/raft";
constexpr std::string_view kSnapshotPath = "/raft/snapshot";
constexpr std::string_view kProbingPath = "/raft/probing";
constexpr size_t kWaitingBytesMax = 64 << 10;  // of a message that may wait for the gate

// Rejects a message for another member. Like etcd, it closes the connection in the middle of the chunked body
// and gives no reason: a sender that interprets the response could conclude that it was removed.
void reply_processing_error(http::HttpExchange& exchange, const Identity& self) {
  exchange.start(500, error_fields(self));
  exchange.write("error processing raft message\n");
  exchange.abandon();
}

}  // namespace

void RaftEndpoints::handle(http::HttpExchangeRef exchange) {
  const std::string path(exchange->request().path());
  if (path == kMessagePath) {
    if (http::HttpReply(exchange, {}).require_method("POST") && admit(*exchange)) serve_message(exchange, {});
    return;
  }
  if (path == kProbingPath) return serve_probing(*exchange);
  if (path.starts_with(kStreamPrefix)) return serve_stream(exchange, path);
  const TransportEnvironment& environment = transport_.environment();
  if (path == kSnapshotPath) {
    // Only a request without a body gets here: receive() handles the others.
    if (http::HttpReply(exchange, {}).require_method("POST") && admit(*exchange))
      reply_error(*exchange, environment.self, 400, "failed to decode raft message (EOF)");
    return;
  }
  http::HttpReply(std::move(exchange), {}).not_found();
}

// Buffers the body of a post, up to the limit that all posts share.
class RaftEndpoints::Post final : public http::HttpBodySink {
 public:
  Post(RaftEndpoints& endpoints, http::HttpExchangeRef exchange)
      : endpoints_(endpoints), exchange_(std::move(exchange)), body_(endpoints.posted_) {}
  void on_piece(std::string_view piece) override {
    if (refused_ || body_.append(piece)) return;
    refused_ = true;
    body_.clear();
    reply_error(*exchange_, endpoints_.transport_.environment().self, 413, kTooMuchPosted);
  }
  void on_end() override {
    if (!refused_) endpoints_.serve_message(exchange_, body_.bytes());
    body_.clear();
  }
  void on_abort() override {}

 private:
  RaftEndpoints& endpoints_;
  const http::HttpExchangeRef exchange_;
  BufferedBytes body_;
  bool refused_ = false;
};

std::unique_ptr<http::HttpBodySink> RaftEndpoints::receive(const http::HttpExchangeRef& exchange) {
  const std::string_view path = exchange->request().path();
  const bool snapshot = path == kSnapshotPath;
  if ((!snapshot && path != kMessagePath) || exchange->request().method != "POST") return nullptr;
  const TransportEnvironment& environment = transport_.environment();
  // Discards the body of a request that was rejected.
  class Nothing final : public http::HttpBodySink {
    void on_piece(std::string_view) override {}
    void on_end() override {}
    void on_abort() override {}
  };
  if (!admit(*exchange) || (snapshot && gate_ != nullptr && !gate_->admit_now(*exchange))) {
    if (snapshot) SnapshotReceiveSeries(environment.metrics, "UNKNOWN_SNAPSHOT_SENDER").failures.increment();
    return std::make_unique<Nothing>();
  }
  if (!snapshot) return std::make_unique<Post>(*this, exchange);
  remember_sender(exchange->request());
  return snapshots_.receive(exchange);
}

// The local log may not have the entry that added it yet.
void RaftEndpoints::remember_sender(const http::HttpRequest& request) {
  if (const auto sender = introduced(request)) transport_.add_remote_now(sender->from, sender->peer_urls);
}

bool RaftEndpoints::admit(http::HttpExchange& exchange) {
  const TransportEnvironment& environment = transport_.environment();
  if (const auto why = refusal(exchange.request(), environment.self, environment.log)) {
    reply_error(exchange, environment.self, 412, *why);
    return false;
  }
  Peer* const peer =
      transport_.find(MemberId(parse_hex_id(exchange.request().field("X-Server-From").value_or("")).value_or(0)));
  return peer == nullptr || peer->admit(exchange);
}

void RaftEndpoints::serve_message(const http::HttpExchangeRef& exchange, std::string_view body) {
  const TransportEnvironment& environment = transport_.environment();
  auto message = raft::decode_message(body);
  if (message.ok() && raft::is_local_target(message->from))
    message = make_status(absl::StatusCode::kInvalidArgument, "from one of our own threads");
  if (!message.ok()) {
    environment.log.warn("failed to unmarshal Raft message", {{"local-member-id", environment.self.member},
                                                              {"error", holdfast::message(message.status())}});
    received_failures(environment.metrics, host_of(exchange->peer().address)).increment();
    return reply_error(*exchange, environment.self, 400, "error unmarshalling raft message");
  }
  received_bytes(environment.metrics, transport_.series_name(message->from)).add(static_cast<double>(body.size()));
  if (const auto why = rejection(environment, *message)) {
    if (!environment.member.is_removed(message->from)) return reply_processing_error(*exchange, environment.self);
    return reply_error(*exchange, environment.self, 403, *why);  // RAFT-21
  }
  // A member that was rolled back to when it was the only voter can't verify the others, but must stop serving.
  using enum raft::MessageType;
  if (const raft::MessageType type = message->type; (type == heartbeat || type == vote || type == pre_vote) &&
                                                    gate_ != nullptr && transport_.find(message->from) == nullptr &&
                                                    !gate_->knows(exchange->request()))
    environment.member.report_unknown_peer(message->from, /*leads=*/type == heartbeat);
  std::vector<raft::Message> messages;
  messages.push_back(*std::move(message));
  Task deliver = [this, exchange, messages = std::move(messages)]() mutable {
    remember_sender(exchange->request());
    // Respond after raft has processed the message: a sender has at most four posts in progress.
    transport_.environment().member.receive(std::move(messages), [exchange, self = &transport_.environment().self] {
      exchange->executor().post([exchange, self] { exchange->respond(204, {cluster_field(*self)}, ""); });
    });
  };
  if (gate_ != nullptr && body.size() <= kWaitingBytesMax) return gate_->admit(exchange, std::move(deliver));
  if (gate_ == nullptr || gate_->admit_now(*exchange)) deliver();
}

void RaftEndpoints::serve_stream(const http::HttpExchangeRef& exchange, std::string_view path) {
  const TransportEnvironment& environment = transport_.environment();
  const Identity& self = environment.self;
  if (!http::HttpReply(exchange, {}).require_method("GET")) return;
  const http::HttpFields version = {{"X-Server-Version", std::string(membership::kEtcdVersion)}};
  if (const auto why = refusal(exchange->request(), self, environment.log))
    return reply_error(*exchange, self, 412, *why, version);

  const size_t slash = path.rfind('/');
  const std::string_view path_prefix = path.substr(0, slash), name = path.substr(slash + 1);
  if (path_prefix != stream_path(StreamType::msgapp) && path_prefix != stream_path(StreamType::message))
    return reply_error(*exchange, self, 404, "invalid path", version);
  const auto id = parse_hex_id(name);
  if (!id) {
    environment.log.warn("failed to parse path into ID", {{"local-member-id", self.member}, {"path", name}});
    return reply_error(*exchange, self, 404, "invalid from", version);
  }
  const MemberId from(*id);
  if (environment.member.is_removed(from)) {
    environment.log.warn("rejected stream from remote peer because it was removed",
                         {{"local-member-id", self.member}, {"remote-peer-id-from", from}});
    return reply_error(*exchange, self, 410, kRemovedMember, version);
  }
  Peer* peer = transport_.find(from);
  const std::string_view to = exchange->request().field("X-Raft-To").value_or("");
  if (!peer) {
    if (to == hex_id(self.member.value) && exchange->request().field(kVoterField))
      environment.member.report_unknown_peer(from, /*leads=*/false);
    // The sender belongs to another cluster and has the same id, or it has joined and the local log lags behind.
    if (const auto urls = peer_urls_of(exchange->request());
        !urls.empty() && (gate_ == nullptr || gate_->knows(exchange->request())))
      transport_.add_remote_now(from, urls);
    environment.log.warn(
        "failed to find remote peer in cluster",
        {{"local-member-id", self.member}, {"remote-peer-id-from", from}, {"cluster-id", self.cluster}});
    return reply_error(*exchange, self, 404, "error sender not found", version);
  }
  if (to != hex_id(self.member.value)) {
    environment.log.warn("ignored streaming request; ID mismatch", {{"local-member-id", self.member},
                                                                    {"remote-peer-id-header", to},
                                                                    {"remote-peer-id-from", from},
                                                                    {"cluster-id", self.cluster}});
    return reply_error(*exchange, self, 412, "to field mismatch", version);
  }
  if (!peer->admit(*exchange)) return;
  const StreamType type = path_prefix == stream_path(StreamType::msgapp) ? StreamType::msgapp : StreamType::message;
  Task attach = [this, exchange, from, type] {
    if (Peer* const current = transport_.find(from)) current->attach(type, exchange);
  };
  gate_ == nullptr ? attach() : gate_->admit(exchange, std::move(attach));
}

void RaftEndpoints::serve_probing(http::HttpExchange& exchange) {
  const TransportEnvironment& environment = transport_.environment();
  exchange.respond(200, {{"Content-Type", "text/plain; charset=utf-8"}},
                   health_json(environment.thread.clock().unix_nanoseconds()) + "\n");
}

}  // namespace holdfast::peer
