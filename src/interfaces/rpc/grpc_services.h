// GrpcServices creates all gRPC services of the client port and the objects that they share. Usage:
//
//   rpc::GrpcServices services({v3.services(), member, executor, metrics, log}, options);
//   grpc::GrpcServer grpc(grpc_options, &services.observer());
//   services.register_all(grpc);
//   services.start();
//
// The parts must outlive it, and it must outlive the GrpcServer's last call.
#pragma once

#include <memory>

#include "api/services.h"
#include "base/log.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "grpc/grpc_server.h"
#include "rpc/audit_log.h"
#include "rpc/call_gate.h"
#include "rpc/grpc_health.h"
#include "rpc/grpc_metrics.h"
#include "rpc/leader_monitor.h"
#include "rpc/replies.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

class GrpcServices {
 public:
  struct Parts {
    api::Services services;
    const consensus::MemberInfo& member;
    env::Executor& executor;  // for LeaderMonitor
    env::Metrics& metrics;
    Logger& log;
    server::Authenticator* authenticator = nullptr;  // null: auth is off
  };
  struct Options {
    env::Duration election_timeout = std::chrono::seconds(1);
    env::Duration warning_unary_request_duration = std::chrono::milliseconds(300);
    Histograms histograms = Histograms::off;
    HealthDuringDefragment during_defragment = HealthDuringDefragment::serving;
    CommonName common_name = CommonName::ignored;
    AuditLog* audit = nullptr;            // null: none; needs an authenticator
    monitor::Traffic* traffic = nullptr;  // null: nothing is counted by prefix and client
  };
  GrpcServices(Parts parts, Options options);
  GrpcServices(const GrpcServices&) = delete;
  GrpcServices& operator=(const GrpcServices&) = delete;

  grpc::GrpcObserver& observer() { return metrics_; }
  // Registers every method of etcd's client port. Must be called once.
  void register_all(grpc::GrpcServer& server);
  // Starts the LeaderMonitor, which ends the streams that require a leader when the cluster has none.
  void start() { leader_.start(); }
  GrpcHealth& health() { return health_; }
  // Returns the shared objects, for services that are registered separately, such as WatchService and MonitorService.
  // Register those services before register_all().
  const Rpc& rpc() const { return rpc_; }

 private:
  GrpcMetrics metrics_;
  CallGate gate_;
  Replies replies_;
  LeaderMonitor leader_;
  GrpcHealth health_;
  const StreamFailures stream_failures_;
  grpc::ErrorHook audit_refusal_;  // empty without an audit log
  const std::unique_ptr<KeyAudit> key_audit_;
  const Rpc rpc_;
};

}  // namespace holdfast::rpc
