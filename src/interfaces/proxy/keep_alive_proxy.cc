#include "proxy/keep_alive_proxy.h"

#include <algorithm>
#include <deque>
#include <set>
#include <utility>

#include "base/errors.h"
#include "env/backoff.h"
#include "rpc/replies.h"

namespace holdfast::proxy {

namespace {

// A stream isn't read while it has this many pending requests: 40,000 a second, if the cluster is 100 ms away.
constexpr size_t kPendingRenewalsMax = 4096;
constexpr size_t kRenewalBytes = 128;  // about what each of them occupies
// A long round passes its responses on at this interval. That takes a pass over its streams.
constexpr env::Duration kResponseInterval = std::chrono::milliseconds(50);
// Another member is tried if one doesn't respond for this long. An election usually takes less.
constexpr env::Duration kRenewalTimeout = std::chrono::seconds(3);

}  // namespace

// A client's stream. Responses are sent in request order.
class KeepAliveProxy::Session final : public grpc::StreamSession {
 public:
  Session(KeepAliveProxy& proxy, grpc::StreamCallRef call);
  ~Session() override { on_cancel({}); }

  void on_message(std::string_view message) override;
  size_t memory_bytes() const override { return leases_.size() * kRenewalBytes; }
  void on_half_close() override {
    half_closed_ = true;
    update();
  }
  void on_cancel(const absl::Status&) override;

  // Returns the leases to renew in the round that begins.
  const std::deque<int64_t>& enter_round() {
    in_round_ = leases_.size();
    return leases_;
  }
  bool waits_for(int64_t lease) const { return std::count(leases_.begin(), leases_.end(), lease) > 0; }
  // Sends the round's responses, up to the first that is missing.
  void respond(const std::map<int64_t, std::string>& responses) {
    for (; in_round_ > 0 && responses.contains(leases_.front()); --in_round_, leases_.pop_front())
      upstream_.write(*call_, {responses.at(leases_.front())});
    update();
  }
  void finish(const absl::Status& status) {
    on_cancel(status);
    call_->finish(status);
  }

 private:
  void update() {
    if (half_closed_ && leases_.empty()) return finish(absl::OkStatus());
    if (leases_.size() >= kPendingRenewalsMax) return call_->pause();
    call_->resume();
  }

  const Upstream& upstream_;
  const grpc::StreamCallRef call_;
  const uint64_t number_;
  Renewer* renewer_;            // null after the end
  std::deque<int64_t> leases_;  // of the pending requests
  size_t in_round_ = 0;         // how many of them the current round covers
  bool half_closed_ = false;
};

// The stream to the cluster. It ends with its last session.
class KeepAliveProxy::Renewer final : public client::CallEvents, public std::enable_shared_from_this<Renewer> {
 public:
  Renewer(KeepAliveProxy& proxy, ClientIdentity caller) : proxy_(proxy), caller_(std::move(caller)) {}

  void add(uint64_t number, Session& session) { sessions_.emplace(number, &session); }

  void remove(uint64_t number) {
    for (Sessions* sessions : {&sessions_, &in_round_, &waiting_}) sessions->erase(number);
    if (!sessions_.empty()) return;
    const auto keep = shared_from_this();
    executor().cancel(timer_);
    if (stream_) std::exchange(stream_, nullptr)->cancel();
    proxy_.renewers_.erase(caller_);
  }

  void request_round(uint64_t number) {
    waiting_.emplace(number, sessions_.at(number));
    if (timer_ == 0) set_timer({}, &Renewer::begin_round);
  }

 private:
  using Sessions = std::map<uint64_t, Session*>;

  env::Executor& executor() const { return proxy_.upstream_.executor(); }

  void set_timer(env::Duration delay, void (Renewer::*method)()) {
    executor().cancel(timer_);
    timer_ = executor().post_after(delay, [this, method] {
      timer_ = 0;
      (shared_from_this().get()->*method)();
    });
  }

  void begin_round() {
    in_round_ = std::exchange(waiting_, {});
    next_responses_ = executor().now() + kResponseInterval;
    std::set<int64_t> sent;
    for (const auto& [number, session] : in_round_)
      for (const int64_t lease : session->enter_round())
        if (sent.insert(lease).second) send(lease);
    if (!sent.empty()) set_timer(kRenewalTimeout, &Renewer::repeat_round);
  }

  void send(int64_t lease) {
    unanswered_.push_back(lease);
    pb::LeaseKeepAliveRequest request;
    request.set_id(lease);
    if (stream_) return stream_->write(client::serialize_small(request));
    stream_ =
        proxy_.upstream_.client.start({"/etcdserverpb.Lease/LeaseKeepAlive", client::Retry::if_not_sent,
                                       client::serialize_small(request), client::AsyncClient::Request::Body::open},
                                      caller_.options(), shared_from_this());
  }

  void on_message(std::string_view message) override {
    pb::LeaseKeepAliveResponse response;
    if (!rpc::parse(message, response)) return repeat_round();
    const auto asked = std::find(unanswered_.begin(), unanswered_.end(), response.id());
    if (asked == unanswered_.end()) return;
    unanswered_.erase(asked);
    backoff_.reset();
    responses_[response.id()] = message;
    if (unanswered_.empty()) return end_round({});
    set_timer(kRenewalTimeout, &Renewer::repeat_round);
    if (executor().now() < next_responses_) return;
    next_responses_ = executor().now() + kResponseInterval;
    const auto keep = shared_from_this();
    for (const auto& [number, session] : Sessions(in_round_)) session->respond(responses_);
  }

  void on_end(const absl::Status& status, Sent) override {
    const bool broken = status.ok() || absl::IsUnavailable(status) || absl::IsCancelled(status) ||
                        is(status, EtcdError::not_supported_for_learner);
    if (broken && !(caller_.require_leader && is(status, EtcdError::no_leader))) return repeat_round();
    // The cluster responds in order, so it has refused the first lease. That must not end the streams of other clients.
    const bool one_lease = absl::IsPermissionDenied(status) && !unanswered_.empty();
    const int64_t refused = one_lease ? unanswered_.front() : 0;
    repeat_round();
    for (const auto& [number, session] : Sessions(sessions_))
      if (!one_lease || session->waits_for(refused)) session->finish(status);
  }

  // Sends the pending requests again, on a new stream.
  void repeat_round() {
    if (stream_) std::exchange(stream_, nullptr)->cancel();
    unanswered_.clear();
    waiting_.insert(in_round_.begin(), in_round_.end());
    end_round(backoff_.next(executor().now()));
  }

  void end_round(env::Duration pause) {
    set_timer(pause, &Renewer::begin_round);
    const auto responses = std::exchange(responses_, {});
    for (const auto& [number, session] : std::exchange(in_round_, {})) session->respond(responses);
  }

  KeepAliveProxy& proxy_;
  const ClientIdentity caller_;
  std::shared_ptr<client::TransportCall> stream_;  // shared with the client
  Sessions sessions_, in_round_, waiting_;
  std::deque<int64_t> unanswered_;            // in the order of sending
  std::map<int64_t, std::string> responses_;  // of this round, by lease
  env::Instant next_responses_;
  env::Backoff backoff_{std::chrono::milliseconds(50), std::chrono::milliseconds(200)};  // after a broken stream
  env::TimerId timer_ = 0;  // 0 only if no round is running or due
};

KeepAliveProxy::Session::Session(KeepAliveProxy& proxy, grpc::StreamCallRef call)
    : upstream_(proxy.upstream_), call_(std::move(call)), number_(++proxy.last_session_) {
  const ClientIdentity caller(*call_);
  auto& renewer = proxy.renewers_[caller];
  if (!renewer) renewer = std::make_shared<Renewer>(proxy, caller);
  renewer_ = renewer.get();
  renewer_->add(number_, *this);
}

void KeepAliveProxy::Session::on_message(std::string_view message) {
  upstream_.received(*call_, message);
  pb::LeaseKeepAliveRequest request;
  if (!rpc::parse(message, request)) return finish(rpc::malformed_stream_message());
  leases_.push_back(request.id());
  renewer_->request_round(number_);
  update();
}

void KeepAliveProxy::Session::on_cancel(const absl::Status&) {
  if (renewer_ != nullptr) std::exchange(renewer_, nullptr)->remove(number_);
}

KeepAliveProxy::KeepAliveProxy(const Upstream& upstream, grpc::GrpcServer& server) : upstream_(upstream) {
  server.register_stream(
      "/etcdserverpb.Lease/LeaseKeepAlive", grpc::MethodKind::bidi_stream,
      [this](grpc::StreamCallRef call) { return std::make_unique<Session>(*this, std::move(call)); });
}

}  // namespace holdfast::proxy
