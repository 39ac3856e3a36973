#include "proxy/watch_proxy.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "base/errors.h"
#include "base/wire.h"
#include "client/encoding.h"
#include "rpc/replies.h"

namespace holdfast::proxy {

namespace {

// A stream gets no events while this much is queued for it, unless it has spare capacity. That is enough for a small
// event for each of 10,000 watchers.
constexpr size_t kQueuedEventBytesMax = 4 << 20;
// A stream's progress requests within this time get one response, because each costs a pass over its watchers.
constexpr env::Duration kProgressDelay = std::chrono::milliseconds(10);
constexpr size_t kFragmentOverheadBytes = 512 * 1024;  // WAT-15
constexpr size_t kWatchRequestSlack = 32;              // bytes of the fields that WatchGroups adds

// If a watcher has a group for itself, its keys are also in the group, in the index and in the client.
size_t watcher_bytes(const pb::WatchCreateRequest& request) {
  return 1024 + 4 * (request.key().size() + request.range_end().size());
}

}  // namespace

// A watcher of a stream.
class WatchProxy::Watch final : public WatchGroups::Subscriber {
 public:
  Watch(Session& session, int64_t id, const pb::WatchCreateRequest& request);
  ~Watch() override;

  void on_created(const pb::ResponseHeader& header) override;
  bool on_events(EventBatch& events) override;
  void on_progress(const pb::ResponseHeader& header, Progress kind) override;
  void on_end(const absl::Status& status, const pb::WatchResponse& last) override;

 private:
  Session& session_;
  const int64_t id_;
  const size_t bytes_;
  const bool wants_progress_, wants_fragments_;
  bool created_ = false;  // the client has been told
};

// A client's stream. It creates one watcher at a time, because clients match the responses by their order.
class WatchProxy::Session final : public grpc::StreamSession {
 public:
  Session(WatchProxy& proxy, grpc::StreamCallRef call)
      : proxy_(proxy),
        call_(std::move(call)),
        caller_(*call_),
        principal_(proxy.upstream_.logins.principal_of(caller_.token)) {}
  ~Session() override { on_cancel({}); }

  void on_message(std::string_view message) override {
    proxy_.upstream_.received(*call_, message);
    pb::WatchRequest request;
    if (!rpc::parse(message, request)) return fail(rpc::malformed_stream_message());
    if (request.has_create_request()) create(request.create_request());
    if (request.has_cancel_request()) cancel(request.cancel_request().watch_id());
    if (request.has_progress_request() && progress_timer_ == 0)
      progress_timer_ = call_->executor().post_after(kProgressDelay, [this] { request_progress(); });
  }
  void on_half_close() override {}  // WAT-20
  size_t memory_bytes() const override { return watcher_bytes_; }
  void on_drained() override {
    for (const int64_t id : std::exchange(behind_, {})) proxy_.groups_.add(watches_.at(id));
  }
  void on_cancel(const absl::Status&) override {
    if (progress_timer_ != 0) call_->executor().cancel(std::exchange(progress_timer_, 0));
    watches_.clear();
  }

 private:
  friend class Watch;

  void create(const pb::WatchCreateRequest& request) {
    if (request.start_revision() < 0) return refuse(text(EtcdError::compacted));
    const size_t sent_bytes = request.ByteSizeLong() + 2 * proxy_.upstream_.key_prefix.size();
    // The cluster would end the stream, which other clients use too.
    if (sent_bytes + kWatchRequestSlack > proxy_.upstream_.client.max_request_bytes())
      return refuse(text(EtcdError::request_too_large));
    while (watches_.contains(next_id_)) ++next_id_;
    const int64_t id = request.watch_id() != 0 ? request.watch_id() : next_id_;
    const auto [watch, added] = watches_.try_emplace(id, *this, id, request);
    if (!added) return refuse("mvcc: duplicate watch ID provided on the WatchStream");
    call_->pause();              // until the watcher is created
    awaiting_progress_.clear();  // the response would also count for the new watcher
    proxy_.groups_.add(watch->second);
  }

  void end_creation() { call_->resume(); }

  void refuse(std::string_view reason) {
    pb::WatchResponse response = response_for(-1, header_);
    response.set_created(true);
    response.set_canceled(true);
    response.set_cancel_reason(std::string(reason));
    send(response);
  }

  void cancel(int64_t id) {
    if (watches_.erase(id) == 0) return;  // WAT-08
    pb::WatchResponse response = response_for(id, header_);
    response.set_canceled(true);
    send(response);
  }

  void request_progress() {
    progress_timer_ = 0;
    progress_.reset();
    for (const auto& [id, watch] : watches_) {
      awaiting_progress_.insert(id);
      proxy_.groups_.request_progress(watch);
    }
  }

  // The watchers may be at different members. Clients continue all of them after the response's revision, so none may
  // be before or beyond it.
  void on_requested_progress(int64_t id, const pb::ResponseHeader& header) {
    if (awaiting_progress_.erase(id) == 0) return;
    if (!progress_ || header.revision() < progress_->revision()) progress_ = header;
    if (!awaiting_progress_.empty() || is_full()) return;
    const auto is_beyond = [&](const auto& watch) {
      return watch.second.next_revision() > client::revision_after(progress_->revision());
    };
    if (std::none_of(watches_.begin(), watches_.end(), is_beyond)) send(response_for(-1, *progress_));
  }

  static pb::WatchResponse response_for(int64_t id, const pb::ResponseHeader& header) {
    pb::WatchResponse response;
    *response.mutable_header() = header;
    response.set_watch_id(id);
    return response;
  }

  void send(const pb::WatchResponse& response) { proxy_.upstream_.write(*call_, {client::serialize_small(response)}); }
  bool is_full() const {
    return call_->is_full(kQueuedEventBytesMax) && call_->outbox_capacity() != grpc::OutboxCapacity::spare;
  }

  void fail(const absl::Status& status) {
    on_cancel(status);
    call_->finish(status);
  }

  WatchProxy& proxy_;
  const grpc::StreamCallRef call_;
  const ClientIdentity caller_;
  const std::string principal_;
  pb::ResponseHeader header_;  // of the latest creation; for responses that the proxy makes itself
  int64_t next_id_ = 0;
  size_t watcher_bytes_ = 0;  // an estimate
  std::set<int64_t> behind_;  // watchers that have left their groups until the client reads
  std::set<int64_t> awaiting_progress_;
  std::optional<pb::ResponseHeader> progress_;  // the lowest of the responses so far
  env::TimerId progress_timer_ = 0;
  std::map<int64_t, Watch> watches_;
};

WatchProxy::Watch::Watch(Session& session, int64_t id, const pb::WatchCreateRequest& request)
    : Subscriber(session.caller_, session.principal_, request),
      session_(session),
      id_(id),
      bytes_(watcher_bytes(request)),
      wants_progress_(request.progress_notify()),
      wants_fragments_(request.fragment()) {
  session_.watcher_bytes_ += bytes_;
}

WatchProxy::Watch::~Watch() {
  session_.watcher_bytes_ -= bytes_;
  session_.proxy_.groups_.remove(*this);
  session_.behind_.erase(id_);
  session_.awaiting_progress_.erase(id_);
}

void WatchProxy::Watch::on_created(const pb::ResponseHeader& header) {
  if (std::exchange(created_, true)) return;
  if (id_ == session_.next_id_) ++session_.next_id_;
  session_.header_ = header;
  pb::WatchResponse response = Session::response_for(id_, header);
  response.set_created(true);
  session_.send(response);
  session_.end_creation();
}

bool WatchProxy::Watch::on_events(EventBatch& events) {
  if (session_.is_full()) {
    session_.behind_.insert(id_);
    return false;
  }
  const Upstream& upstream = session_.proxy_.upstream_;
  const size_t bytes_max = wants_fragments_ ? upstream.client.max_request_bytes() + kFragmentOverheadBytes : SIZE_MAX;
  std::string id;
  wire::Writer(id).put_nonzero_int64(pb::WatchResponse::kWatchIdFieldNumber, id_);
  for (const SharedBytes& part : events.messages(next_revision(), bytes_max))
    upstream.write(*session_.call_, {id, part});
  return true;
}

void WatchProxy::Watch::on_progress(const pb::ResponseHeader& header, Progress kind) {
  if (kind == Progress::requested) return session_.on_requested_progress(id_, header);
  if (wants_progress_ && !session_.is_full()) session_.send(Session::response_for(id_, header));
}

void WatchProxy::Watch::on_end(const absl::Status& status, const pb::WatchResponse& last) {
  Session& session = session_;
  if ((!created_ && !last.canceled()) || absl::IsDataLoss(status)) return session.fail(status);
  // The watcher couldn't be created again, for example because its token has expired. After UNAVAILABLE, clients log in
  // and continue, as they do when their own connection breaks.
  if (created_ && last.compact_revision() == 0 && !is_revocation(last))
    return session.fail(make_status(absl::StatusCode::kUnavailable, message(status)));
  pb::WatchResponse response = last;
  response.set_watch_id(created_ ? id_ : -1);
  session.send(response);
  if (!created_) session.end_creation();
  session.watches_.erase(session.watches_.find(id_));
}

WatchProxy::WatchProxy(const Upstream& upstream, grpc::GrpcServer& server) : upstream_(upstream), groups_(upstream) {
  server.register_stream("/etcdserverpb.Watch/Watch", grpc::MethodKind::bidi_stream, [this](grpc::StreamCallRef call) {
    return std::make_unique<Session>(*this, std::move(call));
  });
}

}  // namespace holdfast::proxy
