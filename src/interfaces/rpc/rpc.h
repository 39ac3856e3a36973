// Declares the gRPC services and what they share. register_unary() adds a method to the server: it parses the request,
// checks the call, creates its context and runs the method.
#pragma once

#include <memory>
#include <string_view>
#include <utility>

#include "api/routes.h"
#include "api/services.h"
#include "grpc/grpc_server.h"
#include "rpc.pb.h"
#include "rpc/call_gate.h"
#include "rpc/grpc_health.h"
#include "rpc/grpc_metrics.h"
#include "rpc/key_audit.h"
#include "rpc/leader_monitor.h"
#include "rpc/replies.h"

namespace holdfast::rpc {

// Feature gate StopGRPCServiceOnDefrag: what the health service reports during a defragmentation (MNT-05).
enum class HealthDuringDefragment : uint8_t { serving, not_serving };

// The objects that the handlers of all gRPC services share. GrpcServices creates it.
struct Rpc {
  api::Services services;
  CallGate& gate;
  const Replies& replies;
  LeaderMonitor& leader;
  GrpcHealth& health;
  HealthDuringDefragment during_defragment;
  const StreamFailures& stream_failures;
  // Reports errors that don't end their call, such as a refused watcher on a Watch stream, for the audit log. May be
  // empty.
  const grpc::ErrorHook& on_error;
  const GrpcMetrics& metrics;
  const KeyAudit* key_audit;  // null unless prefixes are audited
};

// Whether a method needs to know its caller. Logins don't, and neither do Lock and Election: the methods that they call
// identify the caller.
enum class User : uint8_t { identified, anonymous };

template <class Request>
MayQueue may_queue(const Request&) {
  return MayQueue::yes;
}
inline MayQueue may_queue(const etcdserverpb::StatusRequest&) { return MayQueue::no; }
inline MayQueue may_queue(const etcdserverpb::MemberListRequest& request) {
  return request.linearizable() ? MayQueue::yes : MayQueue::no;
}

// Registers a method. `run(grpc::UnaryCallRef, std::unique_ptr<Request>, const api::CallContext&)` is called for each
// accepted call. Like all handlers here it keeps a reference to `rpc`, which must outlive the server.
template <class Request, class Run>
void register_unary(grpc::GrpcServer& server, const Rpc& rpc, api::RouteRef route, OnLearner on_learner, Run run,
                    User user = User::identified) {
  server.register_unary(route->path, [&server, &rpc, on_learner, user, run = std::move(run)](grpc::UnaryCallRef call) {
    auto request = std::make_unique<Request>();
    if (const std::string_view why = parse_request(call->request(), *request); !why.empty())
      return rpc.replies.refuse(*call, malformed_request(why));
    if (absl::Status status = rpc.gate.admit(*call, on_learner, may_queue(*request)); !status.ok())
      return rpc.replies.refuse(*call, status);
    const absl::StatusOr<api::CallContext> context =
        user == User::anonymous ? rpc.gate.anonymous_context(*call) : rpc.gate.context(*call);
    if (!context.ok()) return rpc.gate.refuse_or_retry(server, rpc.replies, std::move(call), context.status());
    run(std::move(call), std::move(request), *context);
  });
}

// Fails a CHECK if a method of `server` has no row for `port` in api::kRoutes.
void check_routes(const grpc::GrpcServer& server, uint8_t port);

// Each of these functions registers the methods of one gRPC service on `server`.
void register_kv(grpc::GrpcServer& server, const Rpc& rpc);
void register_lease(grpc::GrpcServer& server, const Rpc& rpc);
void register_cluster(grpc::GrpcServer& server, const Rpc& rpc);
void register_maintenance(grpc::GrpcServer& server, const Rpc& rpc);
// The Lock and Election services work by calling other methods of `server`.
void register_lock(grpc::GrpcServer& server, const Rpc& rpc);
void register_election(grpc::GrpcServer& server, const Rpc& rpc);
void register_auth(grpc::GrpcServer& server, const Rpc& rpc);
void register_health(grpc::GrpcServer& server, const Rpc& rpc);

}  // namespace holdfast::rpc
