// MonitorService serves holdfastpb.Monitor (proto/monitor.proto), from which `holdfastctl top`, `holdfastctl doctor`
// and the web console get diagnostics that etcd's API doesn't expose. Thread-safe. The parts must outlive it, and their
// executors must be stopped before it is destroyed.
//
// export_traffic() writes a traffic report as metrics by key prefix and by client.
#pragma once

#include <atomic>
#include <functional>
#include <optional>

#include "api/auditor.h"
#include "apply/guarded_lessor.h"
#include "auth/permissions.h"
#include "base/mutex.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/metrics.h"
#include "jobs/prefix_quotas.h"
#include "jobs/scrubber.h"
#include "jobs/time_keeper.h"
#include "monitor.pb.h"
#include "monitor/cluster_history.h"
#include "monitor/traffic.h"
#include "rpc/rpc.h"
#include "rpc/watch_service.h"
#include "server/long_reads.h"
#include "server/single_flight.h"

namespace holdfastpb {
class Finding;
class InspectResponse;
class OverviewResponse;
}  // namespace holdfastpb

namespace holdfast::rpc {

class MonitorService {
 public:
  struct Parts {
    const Rpc& rpc;
    const consensus::MemberInfo& member;
    const apply::GuardedLessor& lessor;
    const auth::Permissions& permissions;
    WatchService& watch;
    monitor::Traffic& traffic;
    // The first of the I/O threads that `traffic` counts on. It also does the work that is needed only once for each
    // member, such as querying the other members.
    env::Executor& first_thread;
    cluster::RemoteCluster& remote;
    Logger& log;
    // Describes the process and its machine. Runs on `inspector`, and may block.
    std::function<void(holdfastpb::InspectResponse&)> inspect;
    env::Executor& inspector;
    consensus::LinearizableReader& reader;
    consensus::MemberOperations& operations;
    // Returns this member's status.
    std::function<cluster::MemberStatus()> status;
    const jobs::TimeKeeper& time_keeper;
    // Starts the action, if any, and returns the state of the continuous backup. Thread-safe.
    std::function<absl::StatusOr<holdfastpb::BackupResponse>(holdfastpb::BackupRequest::Action)> backup;
    server::LongReads& readers;
    const jobs::PrefixQuotas& quotas;
    // Must be used only on `first_thread`.
    monitor::ClusterHistory& history;
    // Returns the metrics for the web console as text, for the field `metrics` of OverviewResponse.
    std::function<std::string()> console_metrics;
    // Returns null until the member has started.
    std::function<jobs::Scrubber*()> scrubber;
    // Returns the value of a series, such as `name{label="value"}`.
    std::function<uint64_t(const std::string& series)> read_metric;
    // Returns the current findings, the worst first.
    std::function<std::vector<cluster::Finding>()> findings;
    api::Auditor* auditor;  // may be null
  };
  // Starts `traffic`.
  explicit MonitorService(Parts parts);

  void register_on(grpc::GrpcServer& server);

 private:
  // The responses of the other members.
  struct Contacts {
    env::Instant time;
    cluster::MemberStatuses statuses;
    cluster::MemberVersions etcd_versions;  // of the etcd members, which have no status
    Index committed;                        // the local commit index before they were queried
  };

  bool authorize(api::RouteRef route, grpc::UnaryCall& call, const api::CallContext& context) const;
  // Registers a method whose `run` is called only for the callers that its route allows.
  template <class Request, class Run>
  void add(grpc::GrpcServer& server, api::RouteRef route, Run run);
  void register_actions(grpc::GrpcServer& server);
  void register_readers(grpc::GrpcServer& server);
  template <class Request, class Read>
  void respond_via_reader(const grpc::UnaryCallRef& call, const api::CallContext& context,
                          std::unique_ptr<Request> request, Read read);
  void survey(env::Executor& thread, monitor::Traffic::Found found);
  void overview(grpc::UnaryCall& call, const api::CallContext& context);
  void add_members(holdfastpb::OverviewResponse& response);
  Contacts contacts();
  void refresh_contacts();
  void scrub(grpc::UnaryCall& call, bool start, const api::CallContext& context);
  void top(grpc::UnaryCall& call);
  void inspect(grpc::UnaryCallRef call, const api::CallContext& context);
  void hash_state(grpc::UnaryCallRef call, const api::CallContext& context);

  void query_peers(env::Executor& thread, UniqueFunction<void(absl::StatusOr<std::string>)> done);

  const Parts parts_;
  const int64_t started_unix_ns_ = parts_.first_thread.clock().unix_nanoseconds();
  // Each run gives an encoded PeersResponse.
  server::SingleFlight<absl::StatusOr<std::string>> peers_{
      [this](int64_t, env::Executor& reply_on, auto done) { query_peers(reply_on, std::move(done)); }};
  server::SingleFlight<absl::StatusOr<consensus::MemberOperations::StateHashes>> state_hashes_;
  std::atomic<int> inspections_{0};  // running or waiting

  Mutex mutex_;
  std::optional<Contacts> contacts_ ABSL_GUARDED_BY(mutex_);
  bool querying_ ABSL_GUARDED_BY(mutex_) = false;
};

void encode_finding(const cluster::Finding& finding, holdfastpb::Finding& to);
// Fills the fields rules, rules_digest and rules_error.
void describe_rules(const jobs::PrefixQuotas::State& quotas, env::Instant now, holdfastpb::InspectResponse& response);

// Writes a report as the metrics holdfast_prefix_* and holdfast_client_*. The reported prefixes and clients change over
// time, so `metrics` must be a new registry for each scrape.
void export_traffic(const monitor::Traffic::Report& report, env::Metrics& metrics);

}  // namespace holdfast::rpc
