#include "rpc/grpc_services.h"

#include <utility>

namespace holdfast::rpc {

GrpcServices::GrpcServices(Parts parts, Options options)
    : metrics_(parts.metrics, options.histograms),
      gate_(parts.member, parts.metrics, parts.authenticator, options.common_name),
      replies_(parts.log, {.warning_unary_request_duration = options.warning_unary_request_duration}),
      leader_(parts.member, parts.executor, options.election_timeout),
      stream_failures_(parts.metrics, parts.log),
      key_audit_(options.audit != nullptr && options.audit->has_key_log()
                     ? std::make_unique<KeyAudit>(*options.audit, parts.authenticator->permissions())
                     : nullptr),
      rpc_{parts.services,   gate_,          replies_, leader_,         health_, options.during_defragment,
           stream_failures_, audit_refusal_, metrics_, key_audit_.get()} {
  const auto user_of = [this](const grpc::Call& call) {
    const auto context = gate_.context(call);
    return context.ok() ? context->caller.username : std::string();
  };
  if (options.traffic != nullptr) metrics_.count_traffic(*options.traffic, user_of);
  if (options.audit == nullptr || parts.authenticator == nullptr) return;
  audit_refusal_ = [this, &audit = *options.audit, &users = *parts.authenticator](const grpc::Call& call,
                                                                                  const absl::Status& status) {
    // A login is unauthenticated, whatever token comes with it.
    const auth::Caller caller =
        call.method().name == "Authenticate" ? auth::Caller() : gate_.context(call).value_or(api::CallContext()).caller;
    if (api::is_refusal(status, users.permissions(), caller)) audit.on_refused(call, caller.username, status);
  };
}

void check_routes(const grpc::GrpcServer& server, uint8_t port) {
  for (size_t i = 0; i < server.method_count(); ++i) {
    const std::string& path = server.method_at(i).path;
    CHECK(api::find_route(port, path) != nullptr, "{} has no row in api/routes.h", path);
  }
}

void GrpcServices::register_all(grpc::GrpcServer& server) {
  register_kv(server, rpc_);
  register_lease(server, rpc_);
  register_cluster(server, rpc_);
  register_maintenance(server, rpc_);
  register_lock(server, rpc_);
  register_election(server, rpc_);
  register_auth(server, rpc_);
  register_health(server, rpc_);
  check_routes(server, api::kClientPort);
  metrics_.prepare(server);
  server.set_error_hook(audit_refusal_);
}

}  // namespace holdfast::rpc
