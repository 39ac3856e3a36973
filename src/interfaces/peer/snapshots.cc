#include "peer/snapshots.h"

#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "peer/dialer.h"
#include "peer/headers.h"
#include "peer/peer.h"
#include "peer/peer_status.h"
#include "peer/stream_codec.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

namespace {
// Size of each read from the body and each write to the connection.
constexpr size_t kPieceBytes = 256 * 1024;
// Limit for bytes that are queued for the peer. More wouldn't make the transfer faster.
constexpr size_t kSnapshotOutboxBytes = 1024 * 1024;
// The transfer fails if the peer accepts nothing for this long, for example because its disk stalls. etcd waits
// forever.
constexpr env::Duration kStallMax = std::chrono::seconds(60);
// Time between the last byte and the response: the peer fsyncs the whole file first.
constexpr env::Duration kResponseMax = std::chrono::minutes(10);
}  // namespace

class SnapshotUpload::Transfer : public std::enable_shared_from_this<Transfer> {
 public:
  Transfer(SnapshotUpload& sender, const TransportEnvironment& environment, consensus::OutgoingSnapshot snapshot)
      : sender_(&sender),
        environment_(environment),
        index_(snapshot.message.snapshot ? snapshot.message.snapshot->metadata.index : Index(0)),
        body_bytes_(snapshot.body_bytes),
        body_(std::move(snapshot.body)),
        began_(environment.thread.now()) {
    append_message_frame(snapshot.message, head_);
  }

  void start(const DialAddress& address);
  // Stops the transfer. It doesn't call the sender any more.
  void give_up();

  const DialAddress& address() const { return address_; }
  Index index() const { return index_; }
  uint64_t total_bytes() const { return head_.size() + body_bytes_; }
  env::Duration took() const { return environment_.thread.now() - began_; }

 private:
  void pump();
  void on_piece(absl::StatusOr<std::string> piece);
  void finish(const absl::Status& outcome);

  SnapshotUpload* sender_;  // null after give_up()
  const TransportEnvironment& environment_;
  const Index index_;
  const uint64_t body_bytes_;
  std::shared_ptr<consensus::SnapshotBody> body_;  // shared with the pending read
  const env::Instant began_;
  DialAddress address_;
  std::string head_;
  std::unique_ptr<http::HttpClient> client_;
  uint64_t sent_bytes_ = 0;
  bool reading_ = false;
  bool ended_ = false;
  env::TimerId response_timer_ = 0;
};

void SnapshotUpload::Transfer::start(const DialAddress& address) {
  address_ = address;
  TransportSettings settings = environment_.settings;
  settings.write_timeout = kStallMax;
  client_ = make_raft_client(environment_.thread, settings, address);
  http::HttpClientRequest request;
  request.method = "POST";
  request.target = "/raft/snapshot";
  request.fields = introduction(environment_.self);
  request.fields.emplace_back("Content-Type", "application/octet-stream");
  request.fields.emplace_back(kSnapshotBytesField, fmt::format("{:x}", body_bytes_));
  auto self = shared_from_this();
  client_->upload(
      std::move(request),
      {.on_open =
           [self] {
             if (!self->sender_) return;
             self->client_->write(self->head_);
             self->pump();
           },
       .on_drained = [self] { self->pump(); }},
      [self](const absl::Status& status, const http::HttpResponse& response) {
        if (!self->sender_) return;
        if (status.ok() && response.status == kInsufficientStorage) {
          self->environment_.member.report_snapshot_refused(self->sender_->remote_);
          return self->finish(make_status(absl::StatusCode::kResourceExhausted, without_newline(response.body)));
        }
        self->finish(status.ok() ? check_post_response(self->environment_, self->sender_->remote_, response,
                                                       self->address_.url + "/raft/snapshot")
                                 : status);
      });
}

void SnapshotUpload::Transfer::pump() {
  if (!sender_ || reading_ || ended_ || client_->outbox_bytes() > kSnapshotOutboxBytes) return;
  reading_ = true;
  environment_.background.post([self = shared_from_this(), body = body_, thread = &environment_.thread]() mutable {
    std::string piece(kPieceBytes, '\0');
    const absl::StatusOr<size_t> size = body->read(std::span<char>(piece));
    piece.resize(size.value_or(0));
    absl::StatusOr<std::string> result = std::move(piece);
    if (!size.ok()) result = size.status();
    thread->post([self = std::move(self), result = std::move(result)]() mutable {
      self->reading_ = false;
      if (self->sender_) self->on_piece(std::move(result));
    });
  });
}

void SnapshotUpload::Transfer::on_piece(absl::StatusOr<std::string> piece) {
  if (!piece.ok()) return finish(piece.status());
  sent_bytes_ += piece->size();
  if (piece->empty()) {
    if (sent_bytes_ != body_bytes_)
      return finish(make_status(absl::StatusCode::kInternal,
                                fmt::format("snapshot body has {} bytes instead of {}", sent_bytes_, body_bytes_)));
    ended_ = true;
    body_.reset();
    client_->end();
    response_timer_ = environment_.thread.post_after(kResponseMax, [self = shared_from_this()] {
      self->response_timer_ = 0;
      if (self->sender_) self->finish(make_status(absl::StatusCode::kDeadlineExceeded, "i/o timeout"));
    });
    return;
  }
  client_->write(*std::move(piece));
  pump();
}

void SnapshotUpload::Transfer::finish(const absl::Status& outcome) {
  SnapshotUpload* sender = sender_;
  auto self = shared_from_this();
  give_up();
  sender->finished(self, outcome);
}

void SnapshotUpload::Transfer::give_up() {
  sender_ = nullptr;
  body_.reset();
  environment_.thread.cancel(std::exchange(response_timer_, 0));
  dispose(environment_.thread, std::move(client_));
}

SnapshotUpload::SnapshotUpload(const TransportEnvironment& environment, MemberId remote, UrlPicker& picker,
                               PeerStatus& status, PeerSeries& series)
    : environment_(environment),
      remote_(remote),
      picker_(picker),
      status_(status),
      series_(series),
      snapshots_(environment.metrics, remote) {}

SnapshotUpload::~SnapshotUpload() {
  while (!transfers_.empty()) {
    auto transfer = *transfers_.begin();
    transfer->give_up();
    finished(transfer, make_status(absl::StatusCode::kCancelled, "stopped"));
  }
}

void SnapshotUpload::send(consensus::OutgoingSnapshot snapshot) {
  auto transfer = std::make_shared<Transfer>(*this, environment_, std::move(snapshot));
  transfers_.insert(transfer);
  snapshots_.inflights.add(1);
  environment_.log.audited(
      Audited::snapshot, LogLevel::info, "sending database snapshot",
      {{"snapshot-index", transfer->index()}, {"remote-peer-id", remote_}, {"bytes", transfer->total_bytes()}});
  const auto address = picker_.pick();
  if (!address) {
    transfer->give_up();
    finished(transfer, make_status(absl::StatusCode::kUnavailable, "the member has no URL that can be dialled"));
    return;
  }
  transfer->start(*address);
}

void SnapshotUpload::finished(const std::shared_ptr<Transfer>& transfer, const absl::Status& outcome) {
  transfers_.erase(transfer);
  snapshots_.inflights.add(-1);
  if (!outcome.ok()) {
    environment_.log.warn("failed to send database snapshot", {{"snapshot-index", transfer->index()},
                                                               {"remote-peer-id", remote_},
                                                               {"bytes", transfer->total_bytes()},
                                                               {"error", message(outcome)}});
    picker_.unreachable(transfer->address());
    status_.deactivate("sendMsgSnap", "post", message(outcome));
    environment_.member.report_unreachable(remote_);
    environment_.member.report_snapshot(remote_, raft::SnapshotStatus::failed);
    series_.sent_failures.increment();
    snapshots_.failures.increment();
    return;
  }
  status_.activate();
  environment_.member.report_snapshot(remote_, raft::SnapshotStatus::finished);
  environment_.log.info(
      "sent database snapshot",
      {{"snapshot-index", transfer->index()}, {"remote-peer-id", remote_}, {"bytes", transfer->total_bytes()}});
  series_.sent_bytes.add(static_cast<double>(transfer->total_bytes()));
  snapshots_.success.increment();
  snapshots_.seconds.observe(env::in_seconds(transfer->took()));
}

}  // namespace holdfast::peer
