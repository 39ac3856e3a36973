#include "rpc/watch_service.h"

#include <string>
#include <utility>

#include "auth/auth_store.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "rpc.pb.h"

namespace holdfast::rpc {

namespace {

namespace pb = etcdserverpb;

constexpr std::string_view kSmallestKey("\0", 1);

// Returns the text that Go prints for a gRPC status (TRP-15). Unexpected errors become "permission denied".
std::string permission_failure(const absl::Status& status) {
  if (is(status, EtcdError::invalid_auth_token))
    return fmt::format("rpc error: code = Unauthenticated desc = {}", text(EtcdError::invalid_auth_token));
  for (const EtcdError known : {EtcdError::auth_old_revision, EtcdError::user_empty})
    if (is(status, known)) return fmt::format("rpc error: code = InvalidArgument desc = {}", text(known));
  return fmt::format("rpc error: code = PermissionDenied desc = {}", text(EtcdError::permission_denied));
}

}  // namespace

WatchRequests::WatchRequests(Parts parts, watch::WatchSink& sink, env::Duration progress_jitter)
    : parts_(std::move(parts)),
      user_(parts_.certificate_user),
      stream_(parts_.hub->open(sink, progress_jitter, [this](const auto& change) { on_auth_change(change); })) {}

WatchRequests::~WatchRequests() { close(); }

void WatchRequests::close() {
  if (stream_ != nullptr) parts_.hub->close(std::exchange(stream_, nullptr));
}

void WatchRequests::on_drained() {
  if (stream_ != nullptr) parts_.hub->on_drained(*stream_);
}

absl::Status WatchRequests::handle(const pb::WatchRequest& request) {
  if (stream_ == nullptr) return absl::OkStatus();
  switch (request.request_union_case()) {
    case pb::WatchRequest::kCreateRequest:
      return create(request.create_request());
    case pb::WatchRequest::kCancelRequest:
      parts_.hub->cancel(*stream_, request.cancel_request().watch_id());
      break;
    case pb::WatchRequest::kProgressRequest:
      parts_.hub->request_progress(*stream_);
      break;
    case pb::WatchRequest::REQUEST_UNION_NOT_SET:
      // A newer client may send an unknown request. Its watchers continue.
      parts_.log.info("invalid watch request type <nil> received in gRPC stream");
  }
  return absl::OkStatus();
}

absl::Status WatchRequests::check_permission(std::string_view key, std::string_view end) {
  parts_.hub->prepare_create();
  ASSIGN_OR_RETURN(const auth::Caller who, parts_.identify());
  if (!who.username.empty()) user_ = who.username;
  return parts_.permissions.may_watch(who, key, end);
}

void WatchRequests::on_auth_change(const watch::AuthChange& change) {
  const auth::AuthState& state = *change.after;
  const auto& before = change.before->users.find(user_);
  const auto& after = state.users.find(user_);
  // Clients that have the password log in, and resume without a gap. Others are then told why they are refused.
  const bool has_new_password = before != nullptr && after != nullptr && parts_.certificate_user.empty() &&
                                before->user().password != after->user().password;
  if (has_new_password || (state.enabled && user_.empty())) {
    parts_.hub->drop_watchers(*stream_);
    return parts_.end(absl::UnavailableError(has_new_password
                                                 ? "holdfast: the user's password has changed; log in again"
                                                 : "holdfast: authentication was enabled; log in"));
  }
  if (!state.enabled || (change.before->enabled && before == after)) return;
  const auth::Caller caller{user_, state.revision};
  parts_.hub->revoke(*stream_, permission_failure(error(EtcdError::permission_denied)),
                     [&](std::string_view key, std::string_view end) {
                       return !state.may(auth::Access::read, caller, key, end).ok();
                     });
}

absl::Status WatchRequests::create(const pb::WatchCreateRequest& request) {
  const std::string_view key = request.key().empty() ? kSmallestKey : std::string_view(request.key());
  if (request.start_revision() < 0) {
    parts_.hub->refuse(*stream_, text(EtcdError::compacted));
    return absl::OkStatus();
  }
  if (const absl::Status status = check_permission(key, request.range_end()); !status.ok()) {
    if (permission_failure(status) == permission_failure(error(EtcdError::permission_denied)) &&
        !is(status, EtcdError::permission_denied))
      parts_.log.error("unexpected error code", {{"error", message(status)}});
    parts_.hub->refuse(*stream_, permission_failure(status));
    return status;
  }
  watch::WatchOptions watch;
  watch.key = key;
  watch.end = request.range_end();
  watch.id = request.watch_id();
  watch.start = Revision(request.start_revision());
  watch.prev_kv = request.prev_kv();
  watch.fragment = request.fragment();
  watch.progress_notify = request.progress_notify();
  for (const int filter : request.filters()) {
    watch.no_put |= filter == pb::WatchCreateRequest::NOPUT;
    watch.no_delete |= filter == pb::WatchCreateRequest::NODELETE;
  }
  parts_.hub->create(*stream_, watch);
  return absl::OkStatus();
}

namespace {

constexpr env::Duration kProgressInterval = std::chrono::minutes(10);
constexpr env::Duration kProgressIntervalMin = std::chrono::milliseconds(100);
// etcd's grpcOverheadBytes: how much larger than a request a message may be.
constexpr uint64_t kOverheadBytes = 512 * 1024;

class WatchSession : public grpc::StreamSession, public watch::WatchSink {
 public:
  WatchSession(const Rpc& rpc, grpc::StreamCallRef call) : rpc_(rpc), call_(std::move(call)) {
    ticket_ = CallGate::requires_leader(*call_) ? rpc.leader.watch(call_) : rpc.leader.watch_fence(call_);
  }
  void begin(std::unique_ptr<WatchRequests> requests) { requests_ = std::move(requests); }

  void on_message(std::string_view message) override {
    etcdserverpb::WatchRequest request;
    if (const std::string_view why = parse_request(message, request); !why.empty()) {
      const absl::Status malformed = malformed_stream_message(why);
      count_failure(malformed);
      return call_->finish(malformed);
    }
    rpc_.metrics.count_message(*call_, monitor::RequestKind::other, request.create_request().key(), message.size());
    if (rpc_.key_audit != nullptr && request.has_create_request() && !audit(request.create_request()))
      return call_->finish(absl::UnavailableError("the audit log is behind"));  // clients resume after this code
    const absl::Status permission = requests_->handle(request);
    if (!permission.ok() && rpc_.on_error) rpc_.on_error(*call_, permission);
  }
  void on_half_close() override {}  // WAT-20
  void on_drained() override { requests_->on_drained(); }
  void on_cancel(const absl::Status& reason) override {
    count_failure(reason);
    requests_->close();
  }
  size_t memory_bytes() const override { return requests_->memory_bytes(); }

  void send(std::string head, SharedBytes tail) override {
    call_->write(grpc::OutMessage{std::move(head), std::move(tail)});
  }
  void send_pieces(std::unique_ptr<Pieces> response) override {
    call_->write(grpc::OutMessage{.pieces = std::move(response)});
  }
  size_t waiting_bytes() const override { return call_->outbox_bytes(); }
  bool is_short_of_memory() const override { return call_->outbox_capacity() == grpc::OutboxCapacity::none; }
  bool has_spare_space() const override { return call_->outbox_capacity() == grpc::OutboxCapacity::spare; }
  const limits::Requester& client() const override { return *call_; }

 private:
  bool audit(const pb::WatchCreateRequest& request) const {
    const auth::Caller caller = rpc_.gate.context(*call_).value_or(api::CallContext()).caller;
    return rpc_.key_audit->on_read(*call_, caller, request.key().empty() ? kSmallestKey : request.key(),
                                   request.range_end());
  }
  void count_failure(const absl::Status& reason) const { rpc_.stream_failures.on_receive("watch", "watch", reason); }

  const Rpc& rpc_;
  const grpc::StreamCallRef call_;
  LeaderMonitor::Ticket ticket_;
  std::unique_ptr<WatchRequests> requests_;
};

env::Duration checked_interval(env::Duration wanted, Logger& log) {
  if (wanted <= env::Duration::zero()) return kProgressInterval;
  if (wanted >= kProgressIntervalMin) return wanted;
  log.warn("adjusting watch progress notify interval to minimum period",
           {{"min-watch-progress-notify-interval", "100ms"}});
  return kProgressIntervalMin;
}

}  // namespace

WatchService::WatchService(const Rpc& rpc, std::shared_ptr<watch::WatchFeed> feed, env::Metrics& metrics, Logger& log,
                           Options options)
    : rpc_(rpc),
      feed_(std::move(feed)),
      log_(log),
      options_{options.max_request_bytes, checked_interval(options.progress_interval, log), options.random_seed,
               options.thresholds, std::move(options.post_to_reader)},
      metrics_(metrics),
      random_(options.random_seed) {}

WatchService::~WatchService() = default;

void WatchService::register_on(grpc::GrpcServer& server) {
  server.register_stream(
      "/etcdserverpb.Watch/Watch", grpc::MethodKind::bidi_stream,
      rpc_.gate.after_login([this](grpc::StreamCallRef call) { return open_stream(std::move(call)); }));
}

std::unique_ptr<grpc::StreamSession> WatchService::open_stream(grpc::StreamCallRef call) {
  if (absl::Status status = rpc_.gate.admit(*call, OnLearner::refused, MayQueue::no); !status.ok()) {
    call->finish(to_wire(status));
    return nullptr;
  }
  auto session = std::make_unique<WatchSession>(rpc_, call);
  const auto identify = [this, call]() -> absl::StatusOr<auth::Caller> {
    ASSIGN_OR_RETURN(api::CallContext context, rpc_.gate.context(*call));
    return std::move(context.caller);
  };
  const auto end = [call](const absl::Status& status) {
    call->executor().post([call, status] { call->finish(status); });
  };
  session->begin(std::make_unique<WatchRequests>(
      WatchRequests::Parts{
          .permissions = rpc_.services.watch,
          .hub = hub(call->executor()),
          .log = log_,
          .identify = identify,
          .certificate_user = std::string(token_of(*call) ? "" : rpc_.gate.certificate_name(*call).value_or("")),
          .end = end},
      *session, jitter()));
  return session;
}

env::Duration WatchService::jitter() {
  MutexLock lock(mutex_);
  return env::Duration(random_.below(static_cast<uint64_t>(options_.progress_interval.count()) / 10));
}

std::shared_ptr<watch::WatchHub> WatchService::hub(env::Executor& executor) {
  MutexLock lock(mutex_);
  std::shared_ptr<watch::WatchHub>& hub = hubs_[&executor];  // shared by its streams
  if (hub == nullptr) {
    watch::WatchHub::Options options;
    options.append_header = [&watch = rpc_.services.watch](std::string& out, Revision revision) {
      watch.append_header(out, revision);
    };
    options.fragment_bytes_max = options_.max_request_bytes + kOverheadBytes;
    options.progress_interval = options_.progress_interval;
    options.post_to_reader = options_.post_to_reader;
    options.thresholds = options_.thresholds;
    hub = std::make_shared<watch::WatchHub>(feed_, executor, metrics_, std::move(options));  // shared by its streams
  }
  return hub;
}

}  // namespace holdfast::rpc
