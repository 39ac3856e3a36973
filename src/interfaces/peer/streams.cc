#include "peer/streams.h"

#include <atomic>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "base/thresholds.h"
#include "consensus/member_info.h"
#include "fmt/format.h"
#include "membership/version.h"
#include "net/connector.h"
#include "net/resolver.h"
#include "peer/dialer.h"
#include "peer/stream_codec.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

namespace {
// etcd's recvBufSize. A leader sends at most 512 appends before it needs a response (RAL-12).
constexpr size_t kInboxMessagesMax = 4096;
// The limit on the count alone would allow gigabytes, at 1 MiB for each message.
constexpr size_t kInboxBytesMax = 64 * 1024 * 1024;
}  // namespace

// The transport's thread increases the counts, raft's thread decreases them.
struct Inbox::Backlog {
  size_t bytes_max = 0;
  std::atomic<size_t> messages{0};
  std::atomic<size_t> bytes{0};
  // Used on the transport's thread only:
  std::vector<Task> waiting;
  bool closed = false;
};

size_t footprint(const raft::Message& message) {
  return 128 + message.context.size() + raft::encoded_size(message.entries) +
         (message.snapshot ? message.snapshot->data.size() : 0);
}

std::optional<std::string_view> rejection(const TransportEnvironment& environment, const raft::Message& message) {
  if (environment.member.is_removed(message.from)) {
    environment.log.warn("rejected Raft message from removed member",
                         {{"local-member-id", environment.self.member}, {"removed-member-id", message.from}});
    return "cannot process message from removed member";
  }
  if (message.to != environment.self.member) {
    environment.log.warn("rejected Raft message to mismatch member",
                         {{"local-member-id", environment.self.member}, {"mismatch-member-id", message.to}});
    return "cannot process message to mismatch member";
  }
  return std::nullopt;
}

Inbox::Inbox(const TransportEnvironment& environment, MemberId remote)
    : environment_(environment), remote_(remote), backlog_(std::make_shared<Backlog>()) {
  backlog_->bytes_max = scale_to_memory(kInboxBytesMax, environment.settings.memory_bytes, 4 << 20);
}

Inbox::~Inbox() {
  backlog_->closed = true;
  backlog_->waiting.clear();
}

void Inbox::deliver(std::vector<raft::Message> messages) {
  std::erase_if(messages, [&](const raft::Message& message) {
    // These ids belong to raft's own storage threads. No peer may use them.
    return is_link_heartbeat(message) || raft::is_local_target(message.from) || rejection(environment_, message);
  });
  if (messages.empty()) return;
  size_t bytes = 0;
  for (const raft::Message& message : messages) bytes += footprint(message);
  const size_t count = messages.size();
  backlog_->messages += count;
  backlog_->bytes += bytes;
  environment_.member.receive(std::move(messages), [backlog = backlog_, count, bytes, thread = &environment_.thread] {
    const bool was_full = backlog->messages > kInboxMessagesMax / 2 || backlog->bytes > backlog->bytes_max / 2;
    backlog->messages -= count;
    backlog->bytes -= bytes;
    if (!was_full) return;
    thread->post([backlog] {
      if (backlog->closed) return;
      for (Task& resume : std::exchange(backlog->waiting, {})) resume();
    });
  });
}

bool Inbox::full() const { return backlog_->messages > kInboxMessagesMax || backlog_->bytes > backlog_->bytes_max; }

void Inbox::on_capacity(Task resume) { backlog_->waiting.push_back(std::move(resume)); }

namespace {

// etcd's streamBufSize.
constexpr size_t kMessagesMax = 4096;
// A leader has up to 512 appends in flight, of at most 1 MiB each (RAL-12); their entries are in its log anyway. If
// more than this is queued, the connection is too slow: further appends fail, and raft starts to probe the peer.
constexpr size_t kBytesMax = 128 * 1024 * 1024;
// Messages are encoded while fewer bytes than this are queued for the socket. Others stay unencoded and share their
// entries with the log.
constexpr size_t kOutboxBytes = 1024 * 1024;

bool supersedes(const raft::Message& later, const raft::Message& earlier) {
  return later.type == raft::MessageType::app && earlier.type == later.type && later.term == earlier.term &&
         later.index == earlier.index && later.entries.size() >= earlier.entries.size();
}

// Dropped proposals aren't retransmitted, so they have a larger limit of their own.
constexpr size_t kProposalBytesMax = 512 * 1024 * 1024;

}  // namespace

// One attached exchange. Its hooks hold the connection; `writer` is null once the connection is detached.
struct StreamWriter::Connection {
  StreamWriter* writer;
  http::HttpExchangeRef exchange;
};

std::string_view stream_name(StreamType type) {
  return type == StreamType::msgapp ? "stream MsgApp v2" : "stream Message";
}

std::string_view stream_path(StreamType type) {
  return type == StreamType::msgapp ? "/raft/stream/msgapp" : "/raft/stream/message";
}

StreamWriter::StreamWriter(const TransportEnvironment& environment, MemberId remote, StreamType type,
                           PeerStatus& status, PeerSeries& series, cluster::IncarnationGate& gate)
    : environment_(environment), remote_(remote), type_(type), status_(status), series_(series), gate_(gate) {
  environment_.log.info("started stream writer with remote peer",
                        {{"local-member-id", environment_.self.member}, {"remote-peer-id", remote_}});
}

StreamWriter::~StreamWriter() {
  if (connection_) detach();
  environment_.log.info("stopped TCP streaming connection with remote peer",
                        {{"stream-writer-type", stream_name(type_)}, {"remote-peer-id", remote_}});
}

void StreamWriter::attach(http::HttpExchangeRef exchange) {
  if (connection_) {
    detach();
    environment_.log.warn("closed TCP streaming connection with remote peer",
                          {{"stream-writer-type", stream_name(type_)},
                           {"local-member-id", environment_.self.member},
                           {"remote-peer-id", remote_}});
  }
  connection_ = std::make_shared<Connection>(Connection{this, exchange});
  encoder_ = MsgAppEncoder();
  exchange->on_cancel([connection = connection_] {
    if (connection->writer) connection->writer->on_lost();
  });
  exchange->on_drained([connection = connection_] {
    if (connection->writer) connection->writer->pump();
  });
  exchange->start(200, {{"X-Server-Version", std::string(membership::kEtcdVersion)},
                        {std::string(kRulesField), environment_.member.rules_version()},
                        incarnation_field(environment_.self),
                        {"X-Etcd-Cluster-Id", hex_id(environment_.self.cluster.value)}});
  status_.activate();
  environment_.log.info("established TCP streaming connection with remote peer",
                        {{"stream-writer-type", stream_name(type_)},
                         {"local-member-id", environment_.self.member},
                         {"remote-peer-id", remote_}});
  schedule_beat();
}

// Releases the exchange, which closes its connection, and drops the queued messages.
void StreamWriter::detach() {
  environment_.thread.cancel(std::exchange(heartbeat_, 0));
  auto connection = std::exchange(connection_, nullptr);
  connection->writer = nullptr;
  // Breaks the reference cycle: the hooks hold the connection, and the exchange holds the hooks.
  http::HttpExchangeRef exchange = std::move(connection->exchange);
  exchange->on_drained({});
  if (!exchange->cancelled()) exchange->on_cancel({});
  const bool lost_messages = !waiting_.empty() || !encoded_.empty();
  waiting_.clear();
  waiting_bytes_ = proposal_bytes_ = 0;
  encoded_.clear();
  if (lost_messages) environment_.member.report_unreachable(remote_);
}

void StreamWriter::on_lost() {
  gate_.on_closed(parse_incarnation(connection_->exchange->request().field(kIncarnationField)));
  status_.deactivate(stream_name(type_), "write", "the connection is closed");
  series_.sent_failures.increment();
  detach();
  environment_.log.warn("lost TCP streaming connection with remote peer",
                        {{"stream-writer-type", stream_name(type_)},
                         {"local-member-id", environment_.self.member},
                         {"remote-peer-id", remote_}});
}

bool StreamWriter::send(raft::Message& message) {
  if (waiting_.empty() && connection_->exchange->outbox_bytes() + encoded_.size() < kOutboxBytes) {
    encode(message);
    return true;
  }
  // While Raft probes a follower, it repeats the append after each heartbeat response, which every read causes. The
  // copies would fill the queue, and a full queue makes Raft probe again.
  if (!waiting_.empty() && supersedes(message, waiting_.back())) {
    waiting_bytes(waiting_.back()) -= footprint(waiting_.back());
    waiting_.pop_back();
  }
  const size_t bytes = footprint(message);
  const size_t bytes_max = scale_to_memory(message.type == raft::MessageType::prop ? kProposalBytesMax : kBytesMax,
                                           environment_.settings.memory_bytes, bytes + (8 << 20));
  if (waiting_.size() >= kMessagesMax || waiting_bytes(message) + bytes > bytes_max) return false;
  waiting_bytes(message) += bytes;
  waiting_.push_back(std::move(message));
  return true;
}

void StreamWriter::encode(const raft::Message& message) {
  if (type_ == StreamType::msgapp) {
    encoder_.append(message, encoded_);
  } else {
    append_message_frame(message, encoded_);
  }
}

void StreamWriter::flush() {
  if (encoded_.empty() || !connection_) return;
  series_.sent_bytes.add(static_cast<double>(encoded_.size()));
  connection_->exchange->write(std::exchange(encoded_, {}));
}

void StreamWriter::pump() {
  while (!waiting_.empty() && connection_->exchange->outbox_bytes() + encoded_.size() < kOutboxBytes) {
    waiting_bytes(waiting_.front()) -= footprint(waiting_.front());
    encode(waiting_.front());
    waiting_.pop_front();
  }
  flush();
}

void StreamWriter::schedule_beat() {
  expires_ = environment_.thread.now() + environment_.settings.read_timeout;
  heartbeat_ = environment_.thread.post_after(environment_.settings.read_timeout / 3, [this] { beat(); });
}

void StreamWriter::beat() {
  if (!working()) return on_lost();
  schedule_beat();
  // If output is queued, a heartbeat would only wait behind it, and the output itself shows that this member is alive.
  if (!waiting_.empty()) return;
  encode(link_heartbeat());
  flush();
}

struct StreamReader::Dial {
  StreamReader* reader;  // null once the reader has given up this attempt
  DialAddress address;
  std::unique_ptr<http::HttpClient> client;
  cluster::Incarnation sender = cluster::Incarnation::unknown;
};

class StreamReader::Sink final : public http::HttpClient::Sink {
 public:
  explicit Sink(std::shared_ptr<Dial> dial) : dial_(std::move(dial)) {}
  void on_head(const http::HttpResponse& head) override {
    if (dial_->reader) dial_->reader->on_head(head);
  }
  void on_piece(std::string_view piece) override {
    if (dial_->reader) dial_->reader->on_piece(piece);
  }

 private:
  std::shared_ptr<Dial> dial_;
};

StreamReader::StreamReader(const TransportEnvironment& environment, MemberId remote, StreamType type, Parts parts)
    : environment_(environment), remote_(remote), type_(type), parts_(parts) {
  environment_.log.info("started stream reader with remote peer", {{"stream-reader-type", stream_name(type_)},
                                                                   {"local-member-id", environment_.self.member},
                                                                   {"remote-peer-id", remote_}});
  dial();
}

StreamReader::~StreamReader() {
  environment_.thread.cancel(redial_);
  drop_dial();
  environment_.log.info("stopped stream reader with remote peer", {{"stream-reader-type", stream_name(type_)},
                                                                   {"local-member-id", environment_.self.member},
                                                                   {"remote-peer-id", remote_}});
}

void StreamReader::dial() {
  redial_ = 0;
  dialled_at_ = heard_at_ = environment_.thread.now();
  const auto address = parts_.picker.pick();
  if (!address) return lost("dial", "the member has no URL that can be dialled");
  dial_ = std::make_shared<Dial>(
      Dial{this, *address, make_raft_client(environment_.thread, environment_.settings, *address)});
  http::HttpClientRequest request;
  request.target = fmt::format("{}/{}", stream_path(type_), hex_id(environment_.self.member.value));
  request.fields = introduction(environment_.self);
  request.fields.emplace_back("X-Raft-To", hex_id(remote_.value));
  if (environment_.member.is_voter()) request.fields.emplace_back(kVoterField, "true");
  if (type_ == StreamType::msgapp) {
    decoder_ = std::make_unique<MsgAppDecoder>(environment_.self.member, remote_);
  } else {
    decoder_ = std::make_unique<MessageDecoder>();
  }
  watch_silence();
  dial_->client->send(std::move(request), std::make_unique<Sink>(dial_),
                      [dial = dial_](const absl::Status& status, const http::HttpResponse& response) {
                        if (dial->reader) dial->reader->on_done(status, response);
                      });
}

// Closes the connection unless it leads to the process that holds the peer's ID.
bool StreamReader::admit_sender() {
  using enum cluster::IncarnationGate::Verdict;
  heard_at_ = environment_.thread.now();
  const auto verdict = parts_.gate.on_response(dial_->sender, heard_at_);
  if (verdict == duplicate) environment_.member.report_duplicate(remote_, dial_->address.url);
  if (verdict != admitted) lost("dial", kDuplicateMember);
  return verdict == admitted;
}

void StreamReader::on_head(const http::HttpResponse& head) {
  dial_->sender = parse_incarnation(head.field(kIncarnationField));
  if (!admit_sender()) return;
  environment_.member.report_version(remote_, head.field("X-Server-Version").value_or(""),
                                     head.field(kRulesField).value_or(""));
  established_ = true;
  backoff_.reset();
  net::confirm_addresses(dial_->address.name);
  parts_.status.activate();
  environment_.log.info("established TCP streaming connection with remote peer",
                        {{"stream-reader-type", stream_name(type_)},
                         {"local-member-id", environment_.self.member},
                         {"remote-peer-id", remote_}});
}

void StreamReader::on_piece(std::string_view bytes) {
  if (!admit_sender()) return;
  parts_.status.on_heard();  // a request to the peer's former process may have failed after this stream began
  parts_.series.received_bytes.add(static_cast<double>(bytes.size()));
  std::vector<raft::Message> messages;
  const absl::Status fed = decoder_->feed(bytes, messages);
  parts_.inbox.deliver(std::move(messages));
  if (!fed.ok()) return lost("read", message(fed));
  if (parts_.inbox.full()) wait_for_capacity();
}

void StreamReader::wait_for_capacity() {
  if (std::exchange(paused_, true)) return;
  dial_->client->pause();
  parts_.inbox.on_capacity([dial = dial_] {
    StreamReader* reader = dial->reader;
    if (!reader) return;
    reader->paused_ = false;
    if (reader->parts_.inbox.full()) return reader->wait_for_capacity();
    reader->heard_at_ = reader->environment_.thread.now();
    dial->client->resume();
  });
}

void StreamReader::on_done(const absl::Status& status, const http::HttpResponse& response) {
  if (!established_ && net::is_refused(status)) environment_.member.report_gone(remote_);
  if (!status.ok()) return lost(established_ ? "read" : "dial", message(status));
  if (response.status == 200) return lost("read", "EOF");
  // Two members that start together refuse each other's first requests, and learn the incarnations from that.
  if (response.status == kConflict) {
    dial_->sender = parse_incarnation(response.field(kIncarnationField));
    if (!admit_sender()) return;
  }
  lost("dial", refused(response));
}

// This response stops the local member for good. It therefore only counts if it comes from the same cluster: another
// server may have taken over the peer's address.
bool StreamReader::says_removed(const http::HttpResponse& response) const {
  return response.status == 410 && response.field("X-Etcd-Cluster-Id") == hex_id(environment_.self.cluster.value) &&
         without_newline(response.body) == kRemovedMember;
}

std::string StreamReader::refused(const http::HttpResponse& response) {
  if (says_removed(response)) {
    environment_.member.removed_by_peers();
    return "the member has been permanently removed from the cluster";
  }
  switch (response.status) {
    case kConflict:
      if (without_newline(response.body) == kDuplicateMember)
        environment_.member.report_duplicate(environment_.self.member, dial_->address.url);
      return std::string(without_newline(response.body));
    case 404:
      return fmt::format("peer {} failed to find local node {}", hex_id(remote_.value),
                         hex_id(environment_.self.member.value));
    case 412: {
      const std::string_view body = without_newline(response.body);
      if (body == kIncompatibleVersion) {
        environment_.log.warn("request sent was ignored by remote peer due to server version incompatibility",
                              {{"local-member-id", environment_.self.member},
                               {"remote-peer-id", remote_},
                               {"error", kIncompatibleVersion}});
        return std::string(body);
      }
      if (body == kClusterIdMismatch) {
        environment_.log.warn("request sent was ignored by remote peer due to cluster ID mismatch",
                              {{"remote-peer-id", remote_},
                               {"remote-peer-cluster-id", response.field("X-Etcd-Cluster-Id").value_or("")},
                               {"local-member-id", environment_.self.member},
                               {"local-member-cluster-id", environment_.self.cluster},
                               {"error", kClusterIdMismatch}});
        return std::string(body);
      }
      return fmt::format("unhandled error \"{}\" when precondition failed", response.body);
    }
    default:
      return fmt::format("unhandled http status {}", response.status);
  }
}

// Closes the connection, if there is one, and schedules the next attempt.
void StreamReader::lost(std::string_view action, std::string_view reason) {
  const std::string why(reason);
  if (established_) {
    environment_.log.warn("lost TCP streaming connection with remote peer",
                          {{"stream-reader-type", stream_name(type_)},
                           {"local-member-id", environment_.self.member},
                           {"remote-peer-id", remote_},
                           {"error", why}});
  } else if (dial_) {
    parts_.picker.unreachable(dial_->address);
    net::distrust_addresses(dial_->address.name);  // another member or cluster may have taken over the address
  }
  if (dial_ && dial_->sender != cluster::Incarnation::unknown)
    parts_.gate.on_closed(dial_->sender);
  else
    parts_.gate.on_dial_failed();
  drop_dial();
  // EOF is an orderly end, so the peer may still be alive: the next attempt will show it.
  if (why != "EOF") parts_.status.deactivate(stream_name(type_), action, why);
  environment_.thread.cancel(redial_);
  redial_ = environment_.thread.post_at(dialled_at_ + backoff_.next(dialled_at_), [this] { dial(); });
}

void StreamReader::drop_dial() {
  environment_.thread.cancel(std::exchange(silence_, 0));
  established_ = paused_ = false;
  if (!dial_) return;
  dial_->reader = nullptr;
  dispose(environment_.thread, std::move(dial_->client));
  dial_.reset();
}

void StreamReader::watch_silence() {
  const env::Duration limit = established_ ? environment_.settings.read_timeout
                                           : environment_.settings.dial_timeout + environment_.settings.read_timeout;
  if (paused_) heard_at_ = environment_.thread.now();
  silence_ = environment_.thread.post_at(heard_at_ + limit, [this, limit] {
    silence_ = 0;
    if (!paused_ && environment_.thread.now() - heard_at_ >= limit)
      return lost(established_ ? "read" : "dial", "i/o timeout");
    watch_silence();
  });
}

}  // namespace holdfast::peer
