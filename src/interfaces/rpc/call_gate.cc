#include "rpc/call_gate.h"

#include <cstdint>

#include "api/failover.h"
#include "base/errors.h"
#include "base/text.h"
#include "rpc/leader_monitor.h"

namespace holdfast::rpc {

namespace {
constexpr std::string_view kOther = "other";
constexpr const char* kVersionField = "client-api-version";
}  // namespace

ClientVersions::ClientVersions(env::Metrics& metrics, std::string type) : metrics_(metrics), type_(std::move(type)) {}

ClientVersions::~ClientVersions() {
  for (auto& slot : series_) delete slot.load(std::memory_order_relaxed);
}

ClientVersions::Series* ClientVersions::find(std::string_view version) const {
  for (const auto& slot : series_) {
    Series* series = slot.load(std::memory_order_acquire);
    if (series == nullptr) return nullptr;
    if (series->version == version) return series;
  }
  return nullptr;
}

ClientVersions::Series* ClientVersions::add(std::string_view version) {
  const MutexLock lock(mutex_);
  if (Series* series = find(version)) return series;
  for (size_t i = 0; i < series_.size(); ++i) {
    if (series_[i].load(std::memory_order_relaxed) != nullptr) continue;
    // The last slot is for all versions that don't fit.
    if (i + 1 == series_.size()) version = kOther;
    auto* series = new Series{std::string(version), nullptr};
    series->counter = &metrics_.counter("etcd_server_client_requests_total",
                                        "The total number of client requests per client version.",
                                        {{"type", type_}, {"client_api_version", series->version}});
    series_[i].store(series, std::memory_order_release);
    return series;
  }
  return series_.back().load(std::memory_order_relaxed);
}

void ClientVersions::count(std::string_view version) {
  if (version.size() > kClientVersionBytesMax) version = kOther;
  Series* series = find(version);
  if (series == nullptr) series = add(version);
  series->counter->increment();
}

bool is_valid_utf8(std::string_view text) {
  while (!text.empty()) {
    const size_t length = utf8_length(text);
    if (length == 0) return false;
    text.remove_prefix(length);
  }
  return true;
}

CallGate::CallGate(const consensus::MemberInfo& member, env::Metrics& metrics,
                   const server::Authenticator* authenticator, CommonName common_name)
    : member_(member),
      authenticator_(authenticator),
      common_name_(common_name),
      unary_(metrics, "unary"),
      stream_(metrics, "stream") {}

bool CallGate::requires_leader(const grpc::Call& call) { return call.metadata("hasleader") == "true"; }

absl::Status CallGate::admit(const grpc::Call& call, OnLearner on_learner, MayQueue may_queue,
                             ClientVersions& versions) {
  if (on_learner == OnLearner::refused && member_.is_restricted_learner())
    return error(EtcdError::not_supported_for_learner);
  const std::string_view version = call.metadata(kVersionField).value_or("unknown");
  if (!is_valid_utf8(version)) return error(EtcdError::invalid_client_api_version);
  versions.count(version);
  // Status, snapshots and diagnosis stay available.
  if (member_.fence() != consensus::Fence::none) {
    if (call.method().service == "etcdserverpb.Watch") return fenced_stream_error();
    if (call.method().service == "etcdserverpb.KV" || requires_leader(call)) return api::try_elsewhere();
  }
  if (requires_leader(call) && !member_.leader()) return error(EtcdError::no_leader);
  if (may_queue == MayQueue::no) return absl::OkStatus();
  // The request of a server stream hasn't arrived yet, so it counts as large.
  const size_t bytes = call.method().kind == grpc::MethodKind::server_stream ? SIZE_MAX : call.request_bytes();
  return call.peer().may_start_request(bytes) ? absl::OkStatus() : error(EtcdError::too_many_requests);
}

std::optional<std::string_view> token_of(const grpc::Call& call) {
  auto token = call.metadata("token");
  if (!token) token = call.metadata("authorization");
  constexpr std::string_view kBearer = "Bearer ";
  if (token && token->starts_with(kBearer)) token->remove_prefix(kBearer.size());
  return token;
}

api::CallContext CallGate::anonymous_context(const grpc::Call& call) const {
  api::CallContext context;
  context.reply_on = &call.executor();
  context.client = &call;
  context.deadline = call.deadline().value_or(api::kNoDeadline);
  // Only clientv3 and Holdfast's client name their version. Others may not retry, so they wait as long as with etcd.
  if (member_.fence() != consensus::Fence::none)
    context.refuse_at = call.started_at();
  else if (call.deadline() && call.metadata(kVersionField))
    context.refuse_at = api::refusal_time(call.started_at(), context.deadline);
  return context;
}

absl::StatusOr<api::CallContext> CallGate::context(const grpc::Call& call) const {
  api::CallContext context = anonymous_context(call);
  if (authenticator_ == nullptr || !authenticator_->enabled()) return context;
  server::Authenticator::Credentials credentials{.token = token_of(call), .certificate = {}};
  if (!credentials.token) credentials.certificate = certificate_name(call);
  auto caller = authenticator_->identify(credentials);
  if (!caller.ok()) return caller.status();
  context.caller = *std::move(caller);
  return context;
}

std::optional<std::string_view> CallGate::certificate_name(const grpc::Call& call) const {
  // A gateway in front of the server has a certificate of its own, which doesn't belong to the user (GEN-16).
  if (common_name_ == CommonName::ignored || !call.peer().certificate_verified || call.metadata("grpcgateway-accept"))
    return std::nullopt;
  return call.metadata(grpc::kProxiedField) ? std::string_view() : std::string_view(call.peer().identity);
}

absl::Status CallGate::check_role_again(const auth::Caller& caller, std::string_view role) const {
  if (authenticator_ == nullptr) return absl::OkStatus();
  const auto state = authenticator_->state();
  const auto& user = state->users.find(caller.username);
  if (!state->enabled || (user != nullptr && (user->has_root_role() || user->has_role(role)))) return absl::OkStatus();
  return error(EtcdError::permission_denied);
}

bool CallGate::awaits_login(const grpc::Call& call) const {
  const auto token = token_of(call);
  // The login may also have been applied just now.
  return token && (authenticator_->is_early(*token) || context(call).ok());
}

// Keeps a stream paused while its token may become valid, and then passes everything on to the method's own session.
class CallGate::WaitingSession final : public grpc::StreamSession {
 public:
  WaitingSession(const CallGate& gate, const grpc::StreamHandler& open, const grpc::StreamCallRef& call) {
    call->pause();
    gate.authenticator_->await_logins(gate.anonymous_context(*call), [this, &open, call](const absl::Status& status) {
      if (call->done()) return;  // this session may have been destroyed
      if (!status.ok()) return call->finish(status);
      call->resume();  // in a later task
      session_ = open(call);
    });
  }

  void on_message(std::string_view message) override { session_->on_message(message); }
  void on_half_close() override { session_->on_half_close(); }
  void on_drained() override { session_->on_drained(); }
  void on_cancel(const absl::Status& reason) override {
    if (session_ != nullptr) session_->on_cancel(reason);
  }
  size_t memory_bytes() const override { return session_ != nullptr ? session_->memory_bytes() : 0; }

 private:
  std::unique_ptr<grpc::StreamSession> session_;
};

grpc::StreamHandler CallGate::after_login(grpc::StreamHandler open) const {
  return [this, open = std::move(open)](grpc::StreamCallRef call) -> std::unique_ptr<grpc::StreamSession> {
    if (context(*call).ok() || !awaits_login(*call)) return open(std::move(call));
    return std::make_unique<WaitingSession>(*this, open, call);
  };
}

void CallGate::refuse_or_retry(const grpc::GrpcServer& server, const Replies& replies, grpc::UnaryCallRef call,
                               const absl::Status& status) const {
  if (!awaits_login(*call)) return replies.respond(*call, status);
  const api::CallContext anonymous = anonymous_context(*call);
  authenticator_->await_logins(anonymous,
                               [this, &server, &replies, call = std::move(call)](absl::Status known) mutable {
                                 if (call->done()) return;
                                 if (known.ok()) known = context(*call).status();
                                 if (!known.ok()) return replies.respond(*call, known);
                                 const auto* method = server.find(call->method().path);
                                 method->unary(std::move(call));
                               });
}

}  // namespace holdfast::rpc
