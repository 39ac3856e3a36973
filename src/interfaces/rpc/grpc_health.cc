#include "rpc/grpc_health.h"

#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "base/wire.h"
#include "health.pb.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

namespace {

namespace health_pb = ::grpc::health::v1;

std::string health_response(health_pb::HealthCheckResponse::ServingStatus status) {
  health_pb::HealthCheckResponse response;
  response.set_status(status);
  return apply::serialize_small(response);
}

std::string health_response(GrpcHealth::Serving serving) {
  return health_response(serving == GrpcHealth::Serving::yes ? health_pb::HealthCheckResponse::SERVING
                                                             : health_pb::HealthCheckResponse::NOT_SERVING);
}

class HealthWatchSession : public grpc::StreamSession {
 public:
  HealthWatchSession(const Rpc& rpc, grpc::StreamCallRef call) : health_(rpc.health), call_(std::move(call)) {
    if (CallGate::requires_leader(*call_)) ticket_ = rpc.leader.watch(call_);
  }
  ~HealthWatchSession() override {
    if (id_ != 0) health_.remove(id_);
  }
  void on_message(std::string_view message) override {
    health_pb::HealthCheckRequest request;
    if (const std::string_view why = parse_request(message, request); !why.empty())
      return call_->finish(malformed_stream_message(why));
    id_ = health_.add(call_, request.service().empty() ? GrpcHealth::Service::known : GrpcHealth::Service::unknown);
  }
  size_t memory_bytes() const override { return 0; }
  void on_half_close() override {}

 private:
  GrpcHealth& health_;
  grpc::StreamCallRef call_;
  uint64_t id_ = 0;
  LeaderMonitor::Ticket ticket_;
};

std::unique_ptr<grpc::StreamSession> open_watch(const Rpc& rpc, grpc::StreamCallRef call) {
  if (absl::Status status = rpc.gate.admit(*call, OnLearner::refused, MayQueue::no); !status.ok()) {
    call->finish(status);
    return nullptr;
  }
  return std::make_unique<HealthWatchSession>(rpc, std::move(call));
}

}  // namespace

GrpcHealth::Serving GrpcHealth::serving() const {
  const MutexLock lock(mutex_);
  return serving_;
}

void GrpcHealth::set(Serving serving) {
  const MutexLock lock(mutex_);
  if (serving == serving_) return;
  serving_ = serving;
  for (const auto& [id, call] : watchers_)
    call->executor().post([call = call, serving] { call->write(health_response(serving)); });
}

uint64_t GrpcHealth::add(grpc::StreamCallRef call, Service service) {
  const MutexLock lock(mutex_);
  if (service == Service::unknown) {
    call->write(health_response(health_pb::HealthCheckResponse::SERVICE_UNKNOWN));
    return 0;
  }
  // Written under the lock, so that later changes follow it.
  call->write(health_response(serving_));
  watchers_.emplace(++last_id_, std::move(call));
  return last_id_;
}

void GrpcHealth::remove(uint64_t id) {
  std::map<uint64_t, grpc::StreamCallRef>::node_type removed;  // destroyed after the lock is released
  const MutexLock lock(mutex_);
  removed = watchers_.extract(id);
}

void register_health(grpc::GrpcServer& server, const Rpc& rpc) {
  register_unary<health_pb::HealthCheckRequest>(
      server, rpc, "/grpc.health.v1.Health/Check", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext&) {
        if (!request->service().empty())
          return call->finish(make_status(absl::StatusCode::kNotFound, "unknown service"));
        rpc.replies.respond(*call, health_response(rpc.health.serving()));
      });
  server.register_stream("/grpc.health.v1.Health/Watch", grpc::MethodKind::server_stream,
                         [&rpc](grpc::StreamCallRef call) { return open_watch(rpc, std::move(call)); });
  // HealthListResponse{map<string, HealthCheckResponse> statuses = 1}. The installed protobuf classes lack it.
  register_unary<health_pb::HealthCheckRequest>(server, rpc, "/grpc.health.v1.Health/List", OnLearner::refused,
                                                [&rpc](grpc::UnaryCallRef call, auto, const api::CallContext&) {
                                                  const std::string status = health_response(rpc.health.serving());
                                                  std::string entry, list;
                                                  wire::Writer(entry).put_bytes(1, "");
                                                  wire::Writer(entry).put_bytes(2, status);
                                                  wire::Writer(list).put_bytes(1, entry);
                                                  rpc.replies.respond(*call, std::move(list));
                                                });
}

}  // namespace holdfast::rpc
