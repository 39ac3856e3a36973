// Serves etcdserverpb.Lease.
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/wire.h"
#include "grpc/grpc_call.h"
#include "rpc.pb.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

namespace {

// Parses LeaseKeepAliveRequest{ID = 1}. As in protobuf, the last value of the field counts.
std::optional<LeaseId> requested_lease(std::string_view bytes) {
  wire::Reader reader(bytes);
  wire::Field field;
  LeaseId id;
  while (reader.next(field))
    if (field.number == 1 && field.type == wire::Type::varint) id = LeaseId(field.as_int64());
  if (!reader.ok()) return std::nullopt;
  return id;
}

class KeepAliveSession : public grpc::StreamSession {
 public:
  KeepAliveSession(const Rpc& rpc, grpc::StreamCallRef call) : rpc_(rpc), call_(std::move(call)) {
    if (CallGate::requires_leader(*call_)) ticket_ = rpc.leader.watch(call_);
  }

  void on_message(std::string_view message) override {
    const auto id = requested_lease(message);
    if (!id) return fail(malformed_stream_message());
    rpc_.metrics.count_message(*call_, monitor::RequestKind::lease_renewal, {}, message.size());
    const auto context = rpc_.gate.context(*call_);
    if (!context.ok()) return call_->finish(to_wire(context.status()));
    if (auto response = rpc_.services.lease.keep_alive_at_once(*context, *id))
      return reply(*call_, *std::move(response));
    call_->pause();  // the next requests wait for this response
    rpc_.services.lease.keep_alive(*context, *id, [call = call_](absl::StatusOr<std::string> response) {
      reply(*call, std::move(response));
      call->resume();
    });
  }
  size_t memory_bytes() const override { return 0; }
  void on_half_close() override { call_->finish(absl::OkStatus()); }
  void on_cancel(const absl::Status& reason) override { count_failure(reason); }

 private:
  void count_failure(const absl::Status& reason) const {
    rpc_.stream_failures.on_receive("lease-keepalive", "lease keepalive", reason);
  }
  void fail(const absl::Status& reason) {
    count_failure(reason);
    call_->finish(reason);
  }
  static void reply(grpc::StreamCall& call, absl::StatusOr<std::string> response) {
    if (!response.ok()) return call.finish(to_wire(response.status()));
    call.write(*std::move(response));
  }

  const Rpc& rpc_;
  const grpc::StreamCallRef call_;
  LeaderMonitor::Ticket ticket_;
};

}  // namespace

// Serves a LeaseKeepAlive stream: renews a lease for each request and responds in order (LEA-05, LEA-06). Returns null
// if the call was rejected; it is finished then.
std::unique_ptr<grpc::StreamSession> open_lease_keep_alive(const Rpc& rpc, grpc::StreamCallRef call) {
  const absl::Status status = rpc.gate.admit(*call, OnLearner::refused);
  if (status.ok()) return std::make_unique<KeepAliveSession>(rpc, std::move(call));
  call->finish(to_wire(status));
  return nullptr;
}

namespace pb = etcdserverpb;

void register_lease(grpc::GrpcServer& server, const Rpc& rpc) {
  register_unary<pb::LeaseGrantRequest>(server, rpc, "/etcdserverpb.Lease/LeaseGrant", OnLearner::refused,
                                        [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                          const std::string_view bytes = call->request();
                                          rpc.services.lease.grant(context, *request, bytes,
                                                                   rpc.replies.of_bytes(std::move(call)));
                                        });
  register_unary<pb::LeaseRevokeRequest>(
      server, rpc, "/etcdserverpb.Lease/LeaseRevoke", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const std::string_view bytes = call->request();
        rpc.services.lease.revoke(context, *request, bytes, rpc.replies.of_bytes(std::move(call)));
      });
  server.register_stream(
      "/etcdserverpb.Lease/LeaseKeepAlive", grpc::MethodKind::bidi_stream,
      rpc.gate.after_login([&rpc](grpc::StreamCallRef call) { return open_lease_keep_alive(rpc, std::move(call)); }));
  register_unary<pb::LeaseTimeToLiveRequest>(
      server, rpc, "/etcdserverpb.Lease/LeaseTimeToLive", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const limits::Requester& client = *call;
        rpc.services.lease.time_to_live(context, *request, client, rpc.replies.of_read(std::move(call)));
      });
  register_unary<pb::LeaseLeasesRequest>(server, rpc, "/etcdserverpb.Lease/LeaseLeases", OnLearner::refused,
                                         [&rpc](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
                                           const limits::Requester& client = *call;
                                           rpc.services.lease.list(context, client,
                                                                   rpc.replies.of_read(std::move(call)));
                                         });
}

}  // namespace holdfast::rpc
