#include "peer/snapshots.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "base/wire.h"
#include "consensus/snapshot.h"
#include "fmt/format.h"
#include "peer/dialer.h"
#include "peer/headers.h"
#include "peer/peer.h"
#include "peer/peer_status.h"
#include "peer/raft_transport.h"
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
// Time between the last byte and the answer: the peer syncs the whole file first.
constexpr env::Duration kAnswerMax = std::chrono::minutes(10);
}  // namespace

class SnapshotUpload::Transfer : public std::enable_shared_from_this<Transfer> {
 public:
  Transfer(SnapshotUpload& sender, const TransportEnvironment& world, consensus::OutgoingSnapshot snapshot)
      : sender_(&sender),
        world_(world),
        index_(snapshot.message.snapshot ? snapshot.message.snapshot->metadata.index : Index(0)),
        body_bytes_(snapshot.body_bytes),
        body_(std::move(snapshot.body)),
        began_(world.thread.now()) {
    append_message_frame(snapshot.message, head_);
  }

  void start(const DialAddress& address);
  // Stops the transfer. It doesn't call the sender any more.
  void give_up();

  const DialAddress& address() const { return address_; }
  Index index() const { return index_; }
  uint64_t total_bytes() const { return head_.size() + body_bytes_; }
  env::Duration took() const { return world_.thread.now() - began_; }

 private:
  void pump();
  void on_piece(absl::StatusOr<std::string> piece);
  void finish(const absl::Status& outcome);

  SnapshotUpload* sender_;  // null after give_up()
  const TransportEnvironment& world_;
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
  env::TimerId answer_timer_ = 0;
};

void SnapshotUpload::Transfer::start(const DialAddress& address) {
  address_ = address;
  TransportSettings settings = world_.settings;
  settings.write_timeout = kStallMax;
  client_ = make_client(world_.thread, settings, address);
  http::HttpClientRequest request;
  request.method = "POST";
  request.target = "/raft/snapshot";
  request.fields = introduction(world_.self);
  request.fields.emplace_back("Content-Type", "application/octet-stream");
  auto self = shared_from_this();
  client_->upload(std::move(request),
                  {.on_open =
                       [self] {
                         if (!self->sender_) return;
                         self->client_->write(self->head_);
                         self->pump();
                       },
                   .on_drained = [self] { self->pump(); }},
                  [self](const absl::Status& status, const http::HttpResponse& response) {
                    if (!self->sender_) return;
                    self->finish(status.ok() ? check_post_response(self->world_, self->sender_->remote_, response,
                                                                   self->address_.url + "/raft/snapshot")
                                             : status);
                  });
}

void SnapshotUpload::Transfer::pump() {
  if (!sender_ || reading_ || ended_ || client_->outbox_bytes() > kSnapshotOutboxBytes) return;
  reading_ = true;
  world_.background.post([self = shared_from_this(), body = body_, thread = &world_.thread]() mutable {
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
    answer_timer_ = world_.thread.post_after(kAnswerMax, [self = shared_from_this()] {
      self->answer_timer_ = 0;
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
  world_.thread.cancel(std::exchange(answer_timer_, 0));
  dispose(world_.thread, std::move(client_));
}

SnapshotUpload::SnapshotUpload(const TransportEnvironment& world, MemberId remote, UrlPicker& picker,
                               PeerStatus& status, PeerSeries& series)
    : world_(world),
      remote_(remote),
      picker_(picker),
      status_(status),
      series_(series),
      snapshots_(world.metrics, remote) {}

SnapshotUpload::~SnapshotUpload() {
  while (!transfers_.empty()) {
    auto transfer = *transfers_.begin();
    transfer->give_up();
    finished(transfer, make_status(absl::StatusCode::kCancelled, "stopped"));
  }
}

void SnapshotUpload::send(consensus::OutgoingSnapshot snapshot) {
  auto transfer = std::make_shared<Transfer>(*this, world_, std::move(snapshot));
  transfers_.insert(transfer);
  snapshots_.inflights.add(1);
  world_.log.info(
      "sending database snapshot",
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
    world_.log.warn("failed to send database snapshot", {{"snapshot-index", transfer->index()},
                                                         {"remote-peer-id", remote_},
                                                         {"bytes", transfer->total_bytes()},
                                                         {"error", message(outcome)}});
    picker_.unreachable(transfer->address());
    status_.deactivate("sendMsgSnap", "post", message(outcome));
    world_.member.report_unreachable(remote_);
    world_.member.report_snapshot(remote_, raft::SnapshotStatus::failed);
    series_.sent_failures.increment();
    snapshots_.failures.increment();
    return;
  }
  status_.activate();
  world_.member.report_snapshot(remote_, raft::SnapshotStatus::finished);
  world_.log.info(
      "sent database snapshot",
      {{"snapshot-index", transfer->index()}, {"remote-peer-id", remote_}, {"bytes", transfer->total_bytes()}});
  series_.sent_bytes.add(static_cast<double>(transfer->total_bytes()));
  snapshots_.success.increment();
  snapshots_.seconds.observe(env::in_seconds(transfer->took()));
}

namespace {

// Limit for bytes that are received but not written yet. Above it, the peer is slowed down by flow control.
constexpr size_t kUnwrittenMax = 4 * 1024 * 1024;

// Completes the file and records how long the disk takes.
absl::Status complete(consensus::SnapshotDownload& download, env::FileSystem& files, const env::Clock& clock,
                      env::Histogram& sync_seconds) {
  const env::Instant start = clock.now();
  absl::Status status = download.complete(files);
  sync_seconds.observe(env::in_seconds(clock.now() - start));
  return status;
}

// State of one incoming snapshot. The sink and its posted tasks share it.
class Reception : public std::enable_shared_from_this<Reception> {
 public:
  Reception(const RaftTransport& transport, BufferedBytesLimit& posted, http::HttpExchangeRef exchange)
      : transport_(transport),
        world_(transport.world()),
        exchange_(std::move(exchange)),
        began_(world_.thread.now()),
        head_(posted) {}

  void on_piece(std::string_view piece);
  void on_end();
  void on_abort();

 private:
  // Moves the bytes that belong to the message from `piece` to head_.
  void read_head(std::string_view& piece);
  void on_message(std::string_view encoded);
  void write(std::string piece);
  void saved(const absl::Status& status, uint64_t bytes);
  void fail(int status, std::string_view text);

  const RaftTransport& transport_;
  const TransportEnvironment& world_;
  http::HttpExchangeRef exchange_;
  const env::Instant began_;
  BufferedBytes head_;  // kept until the end, to account for the decoded message
  std::optional<raft::Message> message_;
  std::string from_;
  std::string series_name_ = "0";  // until the message is decoded; etcd's label
  std::optional<SnapshotReceiveSeries> series_;
  std::shared_ptr<consensus::SnapshotDownload> download_;  // background executor only; shared with writes
  size_t unwritten_ = 0;
  bool paused_ = false;
  bool over_ = false;
};

class Sink final : public http::HttpBodySink {
 public:
  explicit Sink(std::shared_ptr<Reception> reception) : reception_(std::move(reception)) {}
  void on_piece(std::string_view piece) override { reception_->on_piece(piece); }
  void on_end() override { reception_->on_end(); }
  void on_abort() override { reception_->on_abort(); }

 private:
  std::shared_ptr<Reception> reception_;
};

void Reception::read_head(std::string_view& piece) {
  const auto take_to = [&](size_t size) {
    const size_t held = head_.bytes().size();
    const size_t more = std::min(piece.size(), size - std::min(size, held));
    if (!head_.append(piece.substr(0, more))) fail(413, kTooMuchPosted);
    piece.remove_prefix(more);
    return !over_ && held + more >= size;
  };
  if (!take_to(8)) return;
  const uint64_t length = wire::read_be64(head_.bytes().data());
  if (length > kSnapshotMessageBytesMax)
    return fail(400, "failed to decode raft message (rafthttp: error limit exceeded)");
  if (take_to(8 + static_cast<size_t>(length))) on_message(std::string_view(head_.bytes()).substr(8));
}

void Reception::on_message(std::string_view encoded) {
  auto decoded = raft::decode_message(encoded);
  if (!decoded.ok()) return fail(400, "failed to decode raft message (proto: cannot parse invalid wire-format data)");
  from_ = hex_id(decoded->from.value);
  series_name_ = transport_.series_name(decoded->from);
  received_bytes(world_.metrics, series_name_).add(static_cast<double>(encoded.size()));
  if (decoded->type != raft::MessageType::snap || !decoded->has_snapshot()) {
    world_.log.warn("unexpected Raft message type", {{"local-member-id", world_.self.member},
                                                     {"remote-snapshot-sender-id", from_},
                                                     {"message-type", raft::name(decoded->type)}});
    return fail(400, "wrong raft message type");
  }
  // etcd checks this only after it has saved the database.
  if (const auto why = rejection(world_, *decoded))
    return fail(500, fmt::format("failed to process raft message ({})", *why));
  message_ = *std::move(decoded);
  series_.emplace(world_.metrics, series_name_);
  series_->inflights.add(1);
  const Index index = message_->snapshot->metadata.index;
  world_.log.info("receiving database snapshot",
                  {{"local-member-id", world_.self.member},
                   {"remote-snapshot-sender-id", from_},
                   {"incoming-snapshot-index", index},
                   {"incoming-snapshot-message-size-bytes", static_cast<uint64_t>(encoded.size())}});
  download_ = std::make_shared<consensus::SnapshotDownload>();
  // An old and a new leader may send snapshots with the same index at the same time.
  download_->path = fmt::format("{}/tmp{:016x}-{:x}", world_.settings.snap_dir, index.value,
                                static_cast<uint64_t>(began_.nanoseconds));
}

void Reception::on_piece(std::string_view piece) {
  if (over_) return;
  if (!message_) read_head(piece);
  if (over_ || piece.empty()) return;
  write(std::string(piece));
}

void Reception::write(std::string piece) {
  unwritten_ += piece.size();
  if (unwritten_ > kUnwrittenMax && !std::exchange(paused_, true)) exchange_->pause_body();
  world_.background.post(
      [self = shared_from_this(), download = download_, piece = std::move(piece), world = &world_]() mutable {
        download->write(world->files, piece);
        world->thread.post([self = std::move(self), size = piece.size()] {
          self->unwritten_ -= size;
          if (self->unwritten_ <= kUnwrittenMax / 2 && std::exchange(self->paused_, false))
            self->exchange_->resume_body();
        });
      });
}

void Reception::on_end() {
  if (over_) return;
  if (!message_) return fail(400, "failed to decode raft message (unexpected EOF)");
  over_ = true;
  head_.clear();
  world_.background.post(
      [self = shared_from_this(), download = download_, world = &world_, message = *std::move(message_)]() mutable {
        const SnapshotFileSeries series(world->metrics);
        const env::Clock& clock = world->thread.clock();
        absl::Status status = complete(*download, world->files, clock, series.sync_seconds);
        const bool was_saved = status.ok();
        if (was_saved) series.save_seconds.observe(env::in_seconds(clock.now() - self->began_));
        if (was_saved) status = world->member.receive_snapshot(std::move(message), download->path);
        world->thread.post([self = std::move(self), status, bytes = download->size] { self->saved(status, bytes); });
      });
}

void Reception::saved(const absl::Status& status, uint64_t bytes) {
  series_->inflights.add(-1);
  if (!status.ok()) {
    world_.log.warn(
        "failed to save incoming database snapshot",
        {{"local-member-id", world_.self.member}, {"remote-snapshot-sender-id", from_}, {"error", message(status)}});
    series_->failures.increment();
    reply_error(*exchange_, world_.self, 500, fmt::format("failed to save KV snapshot ({})", message(status)));
    return;
  }
  received_bytes(world_.metrics, series_name_).add(static_cast<double>(bytes));
  world_.log.info("received and saved database snapshot", {{"local-member-id", world_.self.member},
                                                           {"remote-snapshot-sender-id", from_},
                                                           {"incoming-snapshot-size-bytes", bytes}});
  exchange_->respond(204, {cluster_field(world_.self)}, "");
  series_->success.increment();
  series_->seconds.observe(env::in_seconds(world_.thread.now() - began_));
}

void Reception::fail(int status, std::string_view text) {
  over_ = true;
  head_.clear();
  world_.log.warn("failed to decode Raft message",
                  {{"local-member-id", world_.self.member}, {"remote-snapshot-sender-id", from_}, {"error", text}});
  received_failures(world_.metrics, host_of(exchange_->peer().address)).increment();
  SnapshotReceiveSeries(world_.metrics, series_name_).failures.increment();
  reply_error(*exchange_, world_.self, status, text);
}

void Reception::on_abort() {
  head_.clear();
  if (std::exchange(over_, true) || !download_) return;
  series_->inflights.add(-1);
  series_->failures.increment();
  world_.log.warn(
      "failed to save incoming database snapshot",
      {{"local-member-id", world_.self.member}, {"remote-snapshot-sender-id", from_}, {"error", "unexpected EOF"}});
  world_.background.post([download = download_, world = &world_] { download->discard(world->files); });
}

}  // namespace

std::unique_ptr<http::HttpBodySink> receive_snapshot(const RaftTransport& transport, BufferedBytesLimit& posted,
                                                     http::HttpExchangeRef exchange) {
  return std::make_unique<Sink>(std::make_shared<Reception>(transport, posted, std::move(exchange)));
}

}  // namespace holdfast::peer
