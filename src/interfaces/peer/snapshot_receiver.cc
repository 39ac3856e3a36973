#include "peer/snapshot_receiver.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/errors.h"
#include "base/wire.h"
#include "consensus/received_snapshots.h"
#include "fmt/format.h"
#include "peer/headers.h"
#include "peer/peer_status.h"
#include "peer/raft_transport.h"
#include "peer/stream_codec.h"
#include "raft/raftpb.h"

namespace holdfast::peer {

namespace {

// Limit for bytes that are received but not written yet. Above it, the peer is slowed down by flow control.
constexpr size_t kUnwrittenMax = 4 * 1024 * 1024;
// Each write wakes two threads, so received bytes are collected up to this size, or for this time.
constexpr size_t kWriteBytes = 256 * 1024;
constexpr env::Duration kWriteDelay = std::chrono::milliseconds(20);
// Larger than any disk, and small enough that sums don't overflow.
constexpr uint64_t kAnnouncedBytesMax = uint64_t{1} << 56;

// Completes the file and records how long the disk takes.
absl::Status complete(consensus::SnapshotDownload& download, env::FileSystem& files, const env::Clock& clock,
                      env::Histogram& sync_seconds) {
  const env::Instant start = clock.now();
  absl::Status status = download.complete(files);
  sync_seconds.observe(env::in_seconds(clock.now() - start));
  return status;
}

}  // namespace

// State of one incoming snapshot. The sink and its posted tasks share it.
class SnapshotReceiver::Reception : public std::enable_shared_from_this<Reception> {
 public:
  Reception(SnapshotReceiver& receiver, http::HttpExchangeRef exchange)
      : receiver_(receiver),
        transport_(receiver.transport_),
        environment_(transport_.environment()),
        exchange_(std::move(exchange)),
        began_(environment_.thread.now()),
        last_piece_(began_),
        head_(receiver.posted_) {}

  void on_piece(std::string_view piece);
  void on_end();
  void on_abort();
  // Deletes the file, and responds with an error.
  void refuse(std::string_view reason);

  limits::HostId host() const { return exchange_->peer().id.host; }
  uint64_t bytes() const { return bytes_; }
  // Includes the announced size, so that a false one can't displace another transfer.
  uint64_t claimed_bytes() const { return std::max(bytes_, download_->announced_bytes); }
  env::Instant last_piece() const { return last_piece_; }
  bool is_complete() const { return over_; }

 private:
  // Moves the bytes that belong to the message from `piece` to head_.
  void read_head(std::string_view& piece);
  void on_message(std::string_view encoded);
  void write_collected();
  void on_written(size_t size, const absl::Status& status);
  void note_result(const absl::Status& status);
  void discard(std::string_view reason);
  void saved(const absl::Status& status, uint64_t bytes);
  void fail(int status, std::string_view text);

  SnapshotReceiver& receiver_;
  const RaftTransport& transport_;
  const TransportEnvironment& environment_;
  http::HttpExchangeRef exchange_;
  const env::Instant began_;
  env::Instant last_piece_;
  BufferedBytes head_;  // kept until the end, to account for the decoded message
  std::optional<raft::Message> message_;
  std::string from_;
  std::string series_name_ = "0";                          // until the message is decoded; etcd's label
  std::unique_ptr<SnapshotReceiveSeries> series_;          // set with download_
  std::shared_ptr<consensus::SnapshotDownload> download_;  // shared with environment_.background, which changes it
  uint64_t bytes_ = 0;                                     // of the file
  std::string collected_;                                  // for the next write
  size_t unwritten_ = 0;
  int error_status_ = 500;
  bool has_write_timer_ = false;
  bool paused_ = false;
  bool over_ = false;
};

class SnapshotReceiver::Sink final : public http::HttpBodySink {
 public:
  explicit Sink(std::shared_ptr<Reception> reception) : reception_(std::move(reception)) {}
  void on_piece(std::string_view piece) override { reception_->on_piece(piece); }
  void on_end() override { reception_->on_end(); }
  void on_abort() override { reception_->on_abort(); }

 private:
  std::shared_ptr<Reception> reception_;
};

void SnapshotReceiver::Reception::read_head(std::string_view& piece) {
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

void SnapshotReceiver::Reception::on_message(std::string_view encoded) {
  auto decoded = raft::decode_message(encoded);
  if (!decoded.ok()) return fail(400, "failed to decode raft message (proto: cannot parse invalid wire-format data)");
  from_ = hex_id(decoded->from.value);
  series_name_ = transport_.series_name(decoded->from);
  received_bytes(environment_.metrics, series_name_).add(static_cast<double>(encoded.size()));
  if (decoded->type != raft::MessageType::snap || !decoded->has_snapshot()) {
    environment_.log.warn("unexpected Raft message type", {{"local-member-id", environment_.self.member},
                                                           {"remote-snapshot-sender-id", from_},
                                                           {"message-type", raft::name(decoded->type)}});
    return fail(400, "wrong raft message type");
  }
  // etcd checks this only after it has saved the database.
  if (const auto why = rejection(environment_, *decoded))
    return fail(500, fmt::format("failed to process raft message ({})", *why));
  message_ = *std::move(decoded);
  series_ = std::make_unique<SnapshotReceiveSeries>(environment_.metrics, series_name_);
  series_->inflights.add(1);
  const Index index = message_->snapshot->metadata.index;
  environment_.log.info("receiving database snapshot",
                        {{"local-member-id", environment_.self.member},
                         {"remote-snapshot-sender-id", from_},
                         {"incoming-snapshot-index", index},
                         {"incoming-snapshot-message-size-bytes", static_cast<uint64_t>(encoded.size())}});
  download_ = std::make_shared<consensus::SnapshotDownload>();
  download_->is_expected = environment_.member.may_need_snapshot();
  // An old and a new leader may send snapshots with the same index at the same time.
  download_->path = fmt::format("{}/tmp{:016x}-{:x}", environment_.settings.snap_dir, index.value,
                                static_cast<uint64_t>(began_.nanoseconds));
  download_->sender = host_of(exchange_->peer().address);
  download_->announced_bytes = std::min(
      kAnnouncedBytesMax, parse_hex_id(exchange_->request().field(kSnapshotBytesField).value_or("")).value_or(0));
  environment_.background.post(
      [self = shared_from_this(), download = download_, environment = &environment_]() mutable {
        self->receiver_.admission_.admit(environment->files, *download, self->began_);
        environment->thread.post([self = std::move(self), status = download->status] { self->on_written(0, status); });
      });
  receiver_.with_files_.push_back(this);
  receiver_.keep_limits();
}

void SnapshotReceiver::Reception::on_piece(std::string_view piece) {
  if (over_) return;
  if (!message_) read_head(piece);
  if (over_ || piece.empty()) return;
  last_piece_ = environment_.thread.now();
  bytes_ += piece.size();
  receiver_.keep_limits();
  if (over_) return;
  collected_.append(piece);
  if (collected_.size() >= kWriteBytes) {
    write_collected();
    return collected_.reserve(kWriteBytes + piece.size());
  }
  if (std::exchange(has_write_timer_, true)) return;
  environment_.thread.post_after(kWriteDelay, [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (self == nullptr || self->over_) return;
    self->has_write_timer_ = false;
    self->write_collected();
  });
}

void SnapshotReceiver::Reception::write_collected() {
  std::string piece = std::exchange(collected_, {});
  unwritten_ += piece.size();
  if (unwritten_ > kUnwrittenMax && !paused_ && !over_) {
    paused_ = true;
    exchange_->pause_body();
  }
  environment_.background.post([self = shared_from_this(), download = download_, piece = std::move(piece),
                                environment = &environment_]() mutable {
    download->write(environment->files, piece);
    environment->thread.post(
        [self = std::move(self), size = piece.size(), status = download->status] { self->on_written(size, status); });
  });
}

void SnapshotReceiver::Reception::on_written(size_t size, const absl::Status& status) {
  unwritten_ -= size;
  if (unwritten_ <= kUnwrittenMax / 2 && paused_) {
    paused_ = false;
    exchange_->resume_body();
  }
  if (status.ok() || over_) return;
  note_result(status);
  // If another transfer is in the way, the sender's next attempt must find free space.
  if (absl::IsResourceExhausted(status) && !download_->is_too_early)
    receiver_.take_back(Shortage::bytes, message(status));
  if (!over_) refuse(message(status));
}

void SnapshotReceiver::Reception::note_result(const absl::Status& status) {
  receiver_.admission_.on_result(*download_, status, environment_.thread.now());
  if (absl::IsResourceExhausted(status) && download_->announced_bytes != 0) error_status_ = kInsufficientStorage;
}

void SnapshotReceiver::Reception::on_end() {
  if (over_) return;
  if (!message_) return fail(400, "failed to decode raft message (unexpected EOF)");
  over_ = true;
  write_collected();
  head_.clear();
  environment_.background.post([self = shared_from_this(), download = download_, environment = &environment_,
                                message = *std::move(message_)]() mutable {
    const SnapshotFileSeries series(environment->metrics);
    const env::Clock& clock = environment->thread.clock();
    absl::Status status = complete(*download, environment->files, clock, series.sync_seconds);
    const bool was_saved = status.ok();
    if (was_saved) series.save_seconds.observe(env::in_seconds(clock.now() - self->began_));
    if (was_saved) status = environment->member.receive_snapshot(std::move(message), download->path);
    if (was_saved && !status.ok()) download->discard(environment->files);  // a detached member deletes nothing itself
    environment->thread.post([self = std::move(self), status, bytes = download->size] { self->saved(status, bytes); });
  });
}

void SnapshotReceiver::Reception::saved(const absl::Status& status, uint64_t bytes) {
  note_result(status);
  std::erase(receiver_.with_files_, this);
  series_->inflights.add(-1);
  if (!status.ok()) {
    environment_.log.warn("failed to save incoming database snapshot", {{"local-member-id", environment_.self.member},
                                                                        {"remote-snapshot-sender-id", from_},
                                                                        {"error", message(status)}});
    series_->failures.increment();
    reply_error(*exchange_, environment_.self, error_status_,
                fmt::format("failed to save KV snapshot ({})", message(status)));
    return;
  }
  received_bytes(environment_.metrics, series_name_).add(static_cast<double>(bytes));
  environment_.log.info("received and saved database snapshot", {{"local-member-id", environment_.self.member},
                                                                 {"remote-snapshot-sender-id", from_},
                                                                 {"incoming-snapshot-size-bytes", bytes}});
  exchange_->respond(204, {cluster_field(environment_.self)}, "");
  series_->success.increment();
  series_->seconds.observe(env::in_seconds(environment_.thread.now() - began_));
}

void SnapshotReceiver::Reception::fail(int status, std::string_view text) {
  over_ = true;
  head_.clear();
  environment_.log.warn(
      "failed to decode Raft message",
      {{"local-member-id", environment_.self.member}, {"remote-snapshot-sender-id", from_}, {"error", text}});
  received_failures(environment_.metrics, host_of(exchange_->peer().address)).increment();
  SnapshotReceiveSeries(environment_.metrics, series_name_).failures.increment();
  reply_error(*exchange_, environment_.self, status, text);
}

void SnapshotReceiver::Reception::on_abort() {
  if (!over_ && download_ != nullptr) discard("unexpected EOF");
  over_ = true;
  head_.clear();
}

void SnapshotReceiver::Reception::refuse(std::string_view reason) {
  discard(reason);
  reply_error(*exchange_, environment_.self, error_status_, fmt::format("failed to save KV snapshot ({})", reason));
}

void SnapshotReceiver::Reception::discard(std::string_view reason) {
  over_ = true;
  head_.clear();
  std::erase(receiver_.with_files_, this);
  series_->inflights.add(-1);
  series_->failures.increment();
  environment_.log.warn(
      "failed to save incoming database snapshot",
      {{"local-member-id", environment_.self.member}, {"remote-snapshot-sender-id", from_}, {"error", reason}});
  environment_.background.post(
      [download = download_, environment = &environment_] { download->discard(environment->files); });
}

std::unique_ptr<http::HttpBodySink> SnapshotReceiver::receive(http::HttpExchangeRef exchange) {
  return std::make_unique<Sink>(std::make_shared<Reception>(*this, std::move(exchange)));
}

void SnapshotReceiver::keep_limits() {
  const auto exceeds_limit = [this] {
    uint64_t bytes = 0;
    for (const Reception* reception : with_files_) bytes += reception->bytes();
    return bytes > transport_.environment().settings.received_snapshots.value;
  };
  if (with_files_.size() > consensus::kSnapshotsInFlightMax)
    take_back(Shortage::transfers, "too many snapshots are arriving");
  while (exceeds_limit() &&
         take_back(Shortage::bytes, "the snapshots that are arriving exceed --limit-received-snapshots")) {
  }
}

bool SnapshotReceiver::take_back(Shortage shortage, std::string_view reason) {
  std::map<limits::HostId, uint64_t> held;
  for (const Reception* reception : with_files_)
    held[reception->host()] += shortage == Shortage::bytes ? reception->claimed_bytes() : 1;
  Reception* chosen = nullptr;
  const auto rank = [&held](const Reception& r) { return std::pair(held[r.host()], -r.last_piece().nanoseconds); };
  for (Reception* reception : with_files_)
    if (!reception->is_complete() && (chosen == nullptr || rank(*reception) > rank(*chosen))) chosen = reception;
  if (chosen == nullptr) return false;
  transport_.environment().settings.received_snapshots.count_action();
  chosen->refuse(reason);
  return true;
}

}  // namespace holdfast::peer
