#include "proxy/forwarder.h"

#include <utility>
#include <vector>

#include "base/check.h"
#include "base/errors.h"
#include "client/key_prefix.h"
#include "rpc/replies.h"
#include "v3election.pb.h"
#include "v3lock.pb.h"

namespace holdfast::proxy {

namespace {

constexpr env::Duration kAuthCheckInterval = std::chrono::seconds(1);
// A write that touches more ranges invalidates all keys in the cache.
constexpr size_t kTouchedRangesMax = 1024;

using client::path_of;

// These methods are read-only, so the proxy may retry them if a member fails or the client has no capacity for the
// response. Retrying any other call is up to the client.
std::set<std::string_view> repeatable_paths() {
  return {path_of<pb::RangeRequest>,      path_of<pb::LeaseTimeToLiveRequest>, path_of<pb::LeaseLeasesRequest>,
          path_of<pb::MemberListRequest>, path_of<pb::StatusRequest>,          "/v3electionpb.Election/Leader"};
}

// True if the method removes keys, and the proxy can't tell which, or ends the access of anonymous clients.
bool clears_cache(const grpc::MethodInfo& method) {
  return method.name == "Compact" || method.name == "LeaseRevoke" || method.name == "AuthEnable";
}

// False if the cluster has certainly refused the request.
bool may_have_effect(const absl::Status& status) {
  return !absl::IsInvalidArgument(status) && !absl::IsPermissionDenied(status) && !absl::IsUnauthenticated(status) &&
         !absl::IsNotFound(status);
}

using KeyRanges = std::vector<std::pair<std::string, std::string>>;  // key and range end

void add_touched(const pb::PutRequest& put, KeyRanges& to) { to.emplace_back(put.key(), ""); }

void add_touched(const pb::DeleteRangeRequest& deletion, KeyRanges& to) {
  to.emplace_back(deletion.key(), deletion.range_end());
}

void add_touched(const pb::TxnRequest& txn, KeyRanges& to) {
  // A client whose comparison has failed will read the key again, and must then get a newer value.
  for (const pb::Compare& compare : txn.compare()) to.emplace_back(compare.key(), compare.range_end());
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& operation : *branch) {
      if (operation.has_request_put()) add_touched(operation.request_put(), to);
      if (operation.has_request_delete_range()) add_touched(operation.request_delete_range(), to);
      if (operation.has_request_txn()) add_touched(operation.request_txn(), to);
    }
  }
}

absl::StatusOr<std::string> with_prefix(const std::string& prefix, google::protobuf::MessageLite&& request) {
  RETURN_IF_ERROR(client::add_prefix(prefix, request));
  return client::serialize(request);
}

// `type` is null for a response without keys.
absl::StatusOr<SharedBytes> without_prefix(const std::string& prefix, const google::protobuf::MessageLite* type,
                                           std::string_view bytes) {
  if (prefix.empty() || type == nullptr) return SharedBytes(bytes);
  const std::unique_ptr<google::protobuf::MessageLite> response(type->New());
  if (!rpc::parse(bytes, *response)) return absl::InternalError("the response can't be parsed");
  client::remove_prefix(prefix, *response);
  return SharedBytes(client::serialize_small(*response));  // no larger than before
}

// Forwards a call with one request and a stream of responses, no faster than the client reads.
class ForwardedStream final : public grpc::StreamSession {
 public:
  ForwardedStream(const Upstream& upstream, grpc::StreamCallRef call) : upstream_(upstream), call_(std::move(call)) {}
  ~ForwardedStream() override { on_cancel({}); }

  void on_message(std::string_view message) override {
    upstream_.received(*call_, message);
    request_bytes_ = message.size();
    absl::StatusOr<std::string> request = std::string(message);
    if (call_->method().name == "RangeStream") {
      pb::RangeRequest range;
      if (!rpc::parse(message, range)) return call_->finish(rpc::malformed_stream_message());
      request = with_prefix(upstream_.key_prefix, std::move(range));
      response_type_ = &pb::RangeStreamResponse::default_instance();
    }
    if (!request.ok()) return call_->finish(request.status());
    source_ = upstream_.client.start({call_->method().path.c_str(), client::Retry::always, *std::move(request)},
                                     forwarding_options(*call_), std::make_shared<Events>(*this));
  }
  size_t memory_bytes() const override { return 2 * request_bytes_; }  // kept for retries, and being sent
  void on_half_close() override {}
  void on_drained() override { source_->resume(); }
  void on_cancel(const absl::Status&) override {
    if (source_) source_->cancel();
  }

 private:
  struct Events final : client::CallEvents {
    explicit Events(ForwardedStream& owner) : stream(owner) {}
    void on_message(std::string_view message) override { stream.pass_on(message); }
    void on_end(const absl::Status& status, Sent) override { stream.call_->finish(status); }
    ForwardedStream& stream;
  };

  void pass_on(std::string_view message) {
    auto response = without_prefix(upstream_.key_prefix, response_type_, message);
    if (!response.ok()) return call_->finish(response.status());
    upstream_.write(*call_, {{}, *std::move(response)});
    if (call_->is_full()) source_->pause();
  }

  const Upstream& upstream_;
  const grpc::StreamCallRef call_;
  const google::protobuf::MessageLite* response_type_ = nullptr;
  size_t request_bytes_ = 0;
  std::shared_ptr<client::TransportCall> source_;  // shared with the client
};

std::vector<const google::protobuf::MethodDescriptor*> api_methods() {
  std::vector<const google::protobuf::MethodDescriptor*> methods;
  for (const auto* file : {pb::PutRequest::descriptor()->file(), v3lockpb::LockRequest::descriptor()->file(),
                           v3electionpb::LeaderRequest::descriptor()->file()})
    for (int s = 0; s < file->service_count(); ++s)
      for (int m = 0; m < file->service(s)->method_count(); ++m) methods.push_back(file->service(s)->method(m));
  return methods;
}

}  // namespace

Forwarder::Forwarder(const Upstream& upstream, Options options)
    : upstream_(upstream),
      options_(options),
      repeatable_(repeatable_paths()),
      cache_(upstream.executor().clock(), upstream.metrics, options.memory_bytes),
      anonymous_(std::make_shared<AnonymousAccess>(upstream)),
      auth_check_(upstream.client) {
  if (options_.leasing != nullptr) check_for_auth();
}

void Forwarder::check_for_auth() {
  pb::RangeRequest request;
  request.set_key("a");
  request.set_serializable(true);
  request.set_count_only(true);
  auth_check_.set_timeout(kAuthCheckInterval);
  auth_check_.call(request, [this](const absl::Status& status, pb::RangeResponse&) {
    if (status.ok() || needs_user(status)) auth_enabled_ = !status.ok();
    auth_check_.pause(kAuthCheckInterval, [this] { check_for_auth(); });
  });
}

void Forwarder::register_on(grpc::GrpcServer& server) {
  register_with_keys<pb::RangeRequest>(server);
  register_with_keys<pb::PutRequest>(server);
  register_with_keys<pb::DeleteRangeRequest>(server);
  register_with_keys<pb::TxnRequest>(server);
  register_with_keys<pb::LeaseTimeToLiveRequest>(server);
  register_with_keys<pb::AuthenticateRequest>(server);
  for (const auto* method : api_methods()) {
    const std::string path = "/" + method->service()->full_name() + "/" + method->name();
    if (server.find(path) != nullptr) continue;
    CHECK(!method->client_streaming(), "{} needs a handler of its own", path);
    if (method->server_streaming()) {
      server.register_stream(path, grpc::MethodKind::server_stream, [this](grpc::StreamCallRef call) {
        return std::make_unique<ForwardedStream>(upstream_, std::move(call));
      });
    } else {
      server.register_unary(path, [this](const grpc::UnaryCallRef& call) { forward(call); });
    }
  }
}

template <class Request>
void Forwarder::register_with_keys(grpc::GrpcServer& server) {
  server.register_unary(path_of<Request>, [this](const grpc::UnaryCallRef& call) {
    upstream_.received(*call, call->request());
    Request request;
    if (!rpc::parse(call->request(), request)) return call->finish(rpc::malformed_request());
    serve(call, request);
  });
}

void Forwarder::forward(const grpc::UnaryCallRef& call) {
  upstream_.received(*call, call->request());
  send(call, std::string(call->request()), nullptr,
       [this, &method = call->method()](const absl::Status& status, const SharedBytes& response) {
         if (clears_cache(method) && may_have_effect(status)) cache_.clear(client::revision_of(response));
       });
}

void Forwarder::serve(const grpc::UnaryCallRef& call, const pb::RangeRequest& request) {
  const ClientIdentity caller(*call);
  // Only the cluster knows whether it has a leader.
  if (!request.serializable() || caller.require_leader) return read_from_cluster(call, request);
  SharedBytes cached = cache_.find(caller.token, request);
  if (cached.is_nil()) return read_from_cluster(call, request);
  if (caller.token.empty() && anonymous_->is_confirmed()) return upstream_.finish(*call, {{}, std::move(cached)});
  respond_if_permitted(call, request, std::move(cached));
}

// A member checks the permissions for both branches of a transaction, so this one is checked like the read, but reads
// nothing.
void Forwarder::respond_if_permitted(const grpc::UnaryCallRef& call, const pb::RangeRequest& request,
                                     SharedBytes cached) {
  pb::TxnRequest check;
  *check.add_failure()->mutable_request_range() = request;
  auto bytes = with_prefix(upstream_.key_prefix, std::move(check));
  if (!bytes.ok()) return call->finish(bytes.status());
  auto done = [this, call, request, cached = std::move(cached)](const absl::Status& status, std::string_view) {
    if (is(status, EtcdError::not_supported_for_learner)) return read_from_cluster(call, request);
    if (!status.ok()) return call->finish(status);
    upstream_.finish(*call, {{}, cached});
  };
  auto sent = upstream_.client.unary({path_of<pb::TxnRequest>, client::Retry::always, *std::move(bytes)},
                                     forwarding_options(*call), std::move(done));
  call->on_cancel([sent = std::move(sent)] { sent->cancel(); });
}

void Forwarder::read_from_cluster(const grpc::UnaryCallRef& call, const pb::RangeRequest& request) {
  auto keep = [this, token = ClientIdentity(*call).token, request, generation = cache_.generation()](
                  const absl::Status& status, const SharedBytes& response) {
    if (!status.ok()) return;
    const int64_t revision = client::revision_of(response);
    note_revision(revision);
    cache_.add(token, request, generation, revision, response);
  };
  send_with_keys(call, request, std::move(keep));
}

void Forwarder::serve(const grpc::UnaryCallRef& call, const pb::AuthenticateRequest& request) {
  send(call, std::string(call->request()), nullptr,
       [this, user = request.name()](const absl::Status& status, const SharedBytes& response) {
         if (pb::AuthenticateResponse login; status.ok() && rpc::parse(response, login) && !login.token().empty())
           upstream_.logins.add(login.token(), user);
       });
}

void Forwarder::serve(const grpc::UnaryCallRef& call, const pb::LeaseTimeToLiveRequest& request) {
  send_with_keys(call, request, [](const absl::Status&, const SharedBytes&) {});
}

template <class Write>
void Forwarder::serve(const grpc::UnaryCallRef& call, const Write& request) {
  KeyRanges touched;
  add_touched(request, touched);
  // The list of a hostile request would be thirty times as large as the request.
  if (touched.size() > kTouchedRangesMax) touched = KeyRanges{{std::string(1, '\0'), std::string(1, '\0')}};
  auto invalidate = [this, touched = std::move(touched)](const absl::Status& status, const SharedBytes& response) {
    if (!may_have_effect(status)) return;
    if (!status.ok()) return cache_.clear();
    const int64_t revision = client::revision_of(response);
    note_revision(revision);
    for (const auto& [key, range_end] : touched) cache_.invalidate(key, range_end, revision);
  };
  send_with_keys(call, request, std::move(invalidate));
}

void Forwarder::note_revision(int64_t revision) {
  if (!options_.monotonic_reads || revision <= newest_revision_) return;
  newest_revision_ = revision;
  cache_.clear(revision);
}

template <class Request>
void Forwarder::send_with_keys(const grpc::UnaryCallRef& call, const Request& request, Inspect inspect) {
  if (upstream_.key_prefix.empty()) return send(call, std::string(call->request()), nullptr, std::move(inspect));
  auto bytes = with_prefix(upstream_.key_prefix, Request(request));
  if (!bytes.ok()) return call->finish(bytes.status());
  send(call, *std::move(bytes), &client::ResponseTo<Request>::default_instance(), std::move(inspect));
}

void Forwarder::send(const grpc::UnaryCallRef& call, std::string request,
                     const google::protobuf::MessageLite* response_type, Inspect inspect) {
  auto done = [this, call, response_type, inspect](const absl::Status& status, std::string_view bytes) {
    auto response = status.ok() ? without_prefix(upstream_.key_prefix, response_type, bytes) : status;
    inspect(response.status(), response.value_or(SharedBytes()));
    if (!response.ok()) return call->finish(response.status());
    upstream_.finish(*call, {.tail = *std::move(response), .repeatable = repeatable_.contains(call->method().path)});
  };
  const std::string& path = call->method().path;
  const client::Retry retry = repeatable_.contains(path) ? client::Retry::always : client::Retry::if_not_sent;
  client::AsyncClient::Request sent{path.c_str(), retry, std::move(request)};
  const client::CallOptions options = forwarding_options(*call);
  // Writes must always revoke the claims on their keys.
  const bool leased = options_.leasing != nullptr &&
                      (path != path_of<pb::RangeRequest> || (!auth_enabled_ && ClientIdentity(*call).token.empty()));
  auto forwarded = leased ? options_.leasing->unary(std::move(sent), options, std::move(done))
                          : upstream_.client.unary(std::move(sent), options, std::move(done));
  call->on_cancel([forwarded = std::move(forwarded), inspect = std::move(inspect)] {
    inspect(absl::CancelledError(), {});
    forwarded->cancel();
  });
}

}  // namespace holdfast::proxy
