// Serves v3lockpb.Lock and v3electionpb.Election with the client library, which calls this server in process with the
// caller's credentials (LCK-01, LCK-02, ELC-01..06; etcd v3lock, v3election).
#include <memory>
#include <optional>
#include <utility>

#include "api/failover.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "client/candidate.h"
#include "client/txn.h"
#include "client_grpc/local_transport.h"
#include "rpc/rpc.h"
#include "v3election.pb.h"
#include "v3lock.pb.h"

namespace holdfast::rpc {
namespace {

namespace pb = etcdserverpb;
namespace epb = v3electionpb;
using client::Candidate;

constexpr int64_t kSessionTtlSeconds = 60;
// Converts the library's error for the caller. etcd's client maps the errors that it knows to a type for which its
// server has no code, so they become Unknown.
absl::Status from_library(const absl::Status& status) {
  if (absl::IsCancelled(status) || absl::IsDeadlineExceeded(status) || status == api::try_elsewhere()) return status;
  // etcd's client doesn't recognise the texts of these errors, and passes them on unchanged (ERR-71).
  for (const EtcdError raw :
       {EtcdError::permission_not_given, EtcdError::invalid_client_api_version, EtcdError::timeout_wait_applied_index})
    if (is(status, raw)) return status;
  return make_status(absl::StatusCode::kUnknown, message(status));
}

// The client of one call. Retries are left to the caller, who knows other members, and size limits to the server.
struct CallersClient {
  CallersClient(const grpc::GrpcServer& server, const grpc::Call& call)
      : transport(server, call),
        client(transport, {.max_request_bytes = INT32_MAX, .max_attempts = 1}),
        watcher(client, {}) {}

  client::LocalTransport transport;
  client::AsyncClient client;
  client::Watcher watcher;
};

// Handles one unary call, and keeps itself alive until it has responded.
class LockOrElectionCall : public std::enable_shared_from_this<LockOrElectionCall> {
 public:
  LockOrElectionCall(const grpc::GrpcServer& server, const Rpc& rpc, grpc::UnaryCallRef call)
      : rpc_(rpc), call_(std::move(call)), local_(server, *call_), steps_(local_.client) {}

  template <class Request>
  void start(const Request& request) {
    self_ = shared_from_this();
    if (!reserve_memory(name_bytes_of(request))) return fail(error(EtcdError::too_many_requests));
    handle(request);
    if (!self_) return;
    // These release something, so they finish even without their client.
    if (std::is_same_v<Request, v3lockpb::UnlockRequest> || std::is_same_v<Request, epb::ResignRequest>) return;
    call_->on_cancel([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->cancel();
    });
  }

 private:
  static size_t name_bytes_of(const auto& request) {
    if constexpr (requires { request.name(); }) return request.name().size();
    return 0;
  }
  // The connection is charged only for the request, but the inner requests repeat the name many times.
  bool reserve_memory(size_t name_bytes) {
    constexpr size_t kCopies = 20, kUsualNameBytesMax = 1024;
    if (name_bytes <= kUsualNameBytesMax || call_->peer().memory == nullptr) return true;
    return reservation_.emplace(*call_->peer().memory).try_add(kCopies * name_bytes);
  }

  void cancel() {
    if (candidate_) return candidate_->withdraw(absl::CancelledError());
    steps_.cancel();
    fail(absl::CancelledError());
  }

  void handle(const v3lockpb::LockRequest& request) {
    compete({.goal = Candidate::Goal::lock, .name = request.name(), .lease = request.lease()}, [this] {
      v3lockpb::LockResponse response;
      response.set_key(candidate_->key());
      respond(std::move(response), candidate_->header());
    });
  }

  void handle(const v3lockpb::UnlockRequest& request) {
    send_request(
        client::op::erase(request.key()).request_delete_range(),
        [this](const pb::DeleteRangeResponse& deleted) { respond(v3lockpb::UnlockResponse(), deleted.header()); });
  }

  void handle(const epb::CampaignRequest& request) {
    compete({Candidate::Goal::lead, request.name(), request.lease(), request.value()}, [this, name = request.name()] {
      epb::CampaignResponse response;
      epb::LeaderKey& leader = *response.mutable_leader();
      leader.set_name(name);
      leader.set_key(candidate_->key());
      leader.set_rev(candidate_->revision());
      leader.set_lease(lease_);
      respond(std::move(response), candidate_->header());
    });
  }

  void handle(const epb::ProclaimRequest& request) {
    if (!request.has_leader()) return fail(error(EtcdError::missing_leader_field));
    with_lease(request.leader().lease(), [this, request] {
      send_request(client::proclamation(request.leader().key(), request.leader().rev(), lease_, request.value()),
                   [this](const pb::TxnResponse& txn) {
                     if (!txn.succeeded()) return fail(error(EtcdError::election_not_leader));
                     respond(epb::ProclaimResponse(), txn.header());
                   });
    });
  }

  void handle(const epb::ResignRequest& request) {
    if (!request.has_leader()) return fail(error(EtcdError::missing_leader_field));
    send_request(client::resignation(request.leader().key(), request.leader().rev()),
                 [this](const pb::TxnResponse& txn) { respond(epb::ResignResponse(), txn.header()); });
  }

  void handle(const epb::LeaderRequest& request) {
    send_request(client::first_created(request.name() + "/"), [this](const pb::RangeResponse& found) {
      if (found.kvs_size() == 0) return fail(error(EtcdError::election_no_leader));
      epb::LeaderResponse response;
      *response.mutable_kv() = found.kvs(0);
      *response.mutable_header() = found.header();
      rpc_.replies.respond_to_read(*call_, apply::serialize(response));
      destroy_later();
    });
  }

  void compete(Candidate::Request request, Task won) {
    const int64_t lease = request.lease;
    with_lease(lease, [this, request = std::move(request), won = std::move(won)]() mutable {
      if (call_->cancelled()) return fail(absl::CancelledError());
      request.lease = lease_;
      candidate_.emplace(local_.client, local_.watcher, std::move(request), client::CallOptions(),
                         [this, won = std::move(won)](const absl::Status& status) mutable {
                           if (!status.ok()) return fail(status);
                           won();
                         });
    });
  }

  // Sets lease_. For 0 it grants a lease, which nobody renews.
  void with_lease(int64_t lease, Task next) {
    lease_ = lease;
    if (lease != 0) return next();
    pb::LeaseGrantRequest request;
    request.set_ttl(kSessionTtlSeconds);
    send_request(request, [this, next = std::move(next)](const pb::LeaseGrantResponse& granted) mutable {
      lease_ = granted.id();
      next();
    });
  }

  // Passes the response to `next`, or responds with the error.
  template <class Request, class Next>
  void send_request(const Request& request, Next next) {
    steps_.call(request, [this, next = std::move(next)](const absl::Status& status,
                                                        client::ResponseTo<Request>& response) mutable {
      if (!status.ok()) return fail(status);
      next(response);
    });
  }

  template <class Response>
  void respond(Response response, const pb::ResponseHeader& header) {
    *response.mutable_header() = header;
    rpc_.replies.respond(*call_, response);
    destroy_later();
  }
  void fail(const absl::Status& status) {
    const bool has_written = status == api::try_elsewhere() && candidate_ && candidate_->revision() != 0;
    if (!call_->cancelled())
      rpc_.replies.respond(*call_, from_library(has_written ? error(EtcdError::no_leader) : status));
    destroy_later();
  }
  // The client's methods are on the call stack.
  void destroy_later() {
    local_.transport.executor().post([self = std::move(self_)] {});
  }

  const Rpc& rpc_;
  const grpc::UnaryCallRef call_;
  std::optional<limits::MemoryBudget::Reservation> reservation_;
  CallersClient local_;
  client::Steps steps_;
  int64_t lease_ = 0;
  std::optional<Candidate> candidate_;
  std::shared_ptr<LockOrElectionCall> self_;
};

// Sends each leader of an election, and each value that it proclaims (ELC-04).
class ObserverSession final : public grpc::StreamSession {
 public:
  ObserverSession(const grpc::GrpcServer& server, const Rpc& rpc, grpc::StreamCallRef call)
      : call_(call), local_(server, *call) {
    if (CallGate::requires_leader(*call)) ticket_ = rpc.leader.watch(std::move(call));
  }

  void on_message(std::string_view message) override {
    if (observer_) return;
    epb::LeaderRequest request;
    if (const std::string_view why = parse_request(message, request); !why.empty())
      return call_->finish(malformed_stream_message(why));
    name_bytes_ = request.name().size();
    observer_.emplace(local_.client, local_.watcher, request.name());
    read_next();
  }
  void on_half_close() override {}
  void on_drained() override {
    if (std::exchange(paused_, false)) read_next();
  }
  size_t memory_bytes() const override {
    constexpr size_t kCopies = 6;  // the observer, its requests and its watcher each have both ends of the range
    return kCopies * name_bytes_;
  }

 private:
  void read_next() {
    observer_->next(leader_, std::nullopt, [this](const absl::Status& status) {
      if (is(status, EtcdError::too_many_requests)) return call_->finish(status);
      if (!status.ok()) return call_->finish(from_library(status));  // etcd ends the stream with OK (ELC-04)
      epb::LeaderResponse response;
      *response.mutable_header() = leader_.header();
      *response.mutable_kv() = std::move(*leader_.mutable_kvs(0));
      call_->write(apply::serialize_small(response));
      paused_ = call_->is_full();
      if (!paused_) read_next();
    });
  }

  const grpc::StreamCallRef call_;
  CallersClient local_;
  pb::RangeResponse leader_;
  std::optional<client::AsyncObserver> observer_;
  size_t name_bytes_ = 0;
  bool paused_ = false;
  LeaderMonitor::Ticket ticket_;
};

template <class Request>
void register_on_library(grpc::GrpcServer& server, const Rpc& rpc, api::RouteRef route) {
  register_unary<Request>(
      server, rpc, route, OnLearner::refused,
      [&rpc, &server](grpc::UnaryCallRef call, auto request, const api::CallContext&) {
        std::make_shared<LockOrElectionCall>(server, rpc, std::move(call))->start(*request);
      },
      User::anonymous);
}

}  // namespace

void register_lock(grpc::GrpcServer& server, const Rpc& rpc) {
  register_on_library<v3lockpb::LockRequest>(server, rpc, "/v3lockpb.Lock/Lock");
  register_on_library<v3lockpb::UnlockRequest>(server, rpc, "/v3lockpb.Lock/Unlock");
}

void register_election(grpc::GrpcServer& server, const Rpc& rpc) {
  register_on_library<epb::CampaignRequest>(server, rpc, "/v3electionpb.Election/Campaign");
  register_on_library<epb::ProclaimRequest>(server, rpc, "/v3electionpb.Election/Proclaim");
  register_on_library<epb::LeaderRequest>(server, rpc, "/v3electionpb.Election/Leader");
  register_on_library<epb::ResignRequest>(server, rpc, "/v3electionpb.Election/Resign");
  server.register_stream("/v3electionpb.Election/Observe", grpc::MethodKind::server_stream,
                         [&rpc, &server](grpc::StreamCallRef call) -> std::unique_ptr<grpc::StreamSession> {
                           const absl::Status status = rpc.gate.admit(*call, OnLearner::refused, MayQueue::no);
                           if (status.ok()) return std::make_unique<ObserverSession>(server, rpc, std::move(call));
                           call->finish(to_wire(status));
                           return nullptr;
                         });
}

}  // namespace holdfast::rpc
