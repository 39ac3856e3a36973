// V3Server implements etcd's services (api/services.h) for one member: it checks each request, passes it to consensus
// or to the part that executes it, and encodes the response with its header (etcd v3_server.go with the checks of
// v3rpc/key.go).
//
// Thread-safe: several I/O threads call it at once, and it has no mutable state except counters.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/auditor.h"
#include "api/call.h"
#include "api/quota.h"
#include "api/request_views.h"
#include "api/routes.h"
#include "api/services.h"
#include "auth/password.h"
#include "auth/permissions.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "env/process.h"
#include "limits/client_quota.h"
#include "mvcc/store.h"
#include "server/authenticator.h"
#include "server/costly_writes.h"
#include "server/lease_requests.h"
#include "server/long_reads.h"
#include "server/membership_changes.h"
#include "server/single_flight.h"

namespace holdfast::server {

class V3Server final : public api::Kv,
                       public api::Lease,
                       public api::Watch,
                       public api::Cluster,
                       public api::Maintenance,
                       public api::Auth {
 public:
  struct Options {
    int max_txn_ops = 128;
    uint64_t max_request_bytes = 1'572'864;
    int64_t quota_backend_bytes = 0;  // --quota-backend-bytes: 0 = 2 GiB, negative = none
    env::Duration warning_apply_duration = std::chrono::milliseconds(100);
    Thresholds thresholds = {};
    limits::Limits limits = {};
  };
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    consensus::MemberOperations& operations;
    const auth::Permissions& permissions;
    auth::Passwords& passwords;
    env::RandomSource& random;
    LongReads& readers;
    LeaseRequests& leases;
    ClusterServices cluster;
    Authenticator& authenticator;
    const env::Clock& clock;
    env::Metrics& metrics;
    Logger& log;
    api::Auditor* auditor = nullptr;  // null: none
  };
  V3Server(Parts parts, Options options);
  ~V3Server() override;

  const consensus::MemberInfo& member() const { return parts_.member; }
  api::Services services() { return {*this, *this, *this, *this, *this, *this}; }

  // Kv
  void range(const api::CallContext& context, const api::RangeView& request, const limits::Requester& client,
             api::ResponseDone&& done) override;
  void range_stream(const api::CallContext& context, const api::RangeView& request, const limits::Requester& client,
                    StreamOpened opened) override;
  void put(const api::CallContext& context, const api::PutView& request, api::ResponseDone&& done) override;
  void delete_range(const api::CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                    std::string_view bytes, api::ResponseDone&& done) override;
  void txn(const api::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request, std::string_view bytes,
           const limits::Requester& client, api::ResponseDone&& done) override;
  // With `physical`, responds when the old revisions are deleted and the deletion is durable (KV-29).
  void compact(const api::CallContext& context, const etcdserverpb::CompactionRequest& request, std::string_view bytes,
               api::Done done) override;

  // Lease
  void grant(const api::CallContext& context, const etcdserverpb::LeaseGrantRequest& request, std::string_view bytes,
             api::Done done) override;
  void revoke(const api::CallContext& context, const etcdserverpb::LeaseRevokeRequest& request, std::string_view bytes,
              api::Done done) override;
  void keep_alive(const api::CallContext& context, LeaseId id, api::Done done) override;
  std::optional<absl::StatusOr<std::string>> keep_alive_at_once(const api::CallContext& context, LeaseId id) override;
  void time_to_live(const api::CallContext& context, const etcdserverpb::LeaseTimeToLiveRequest& request,
                    const limits::Requester& client, api::Done done) override;
  void list(const api::CallContext& context, const limits::Requester& client, api::Done done) override;

  // Watch
  absl::Status may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const override;
  void append_header(std::string& out, Revision revision) const override;

  // Cluster
  void member_list(const api::CallContext& context, api::Consistency consistency, api::Done done) override;
  void member_add(const api::CallContext& context, const etcdserverpb::MemberAddRequest& request,
                  api::Done done) override;
  void member_remove(const api::CallContext& context, MemberId id, api::Done done) override;
  void member_update(const api::CallContext& context, const etcdserverpb::MemberUpdateRequest& request,
                     api::Done done) override;
  void member_promote(const api::CallContext& context, MemberId id, std::string token, api::Done done) override;

  // Maintenance
  void alarm(const api::CallContext& context, const etcdserverpb::AlarmRequest& request, std::string_view bytes,
             api::Done done) override;
  void status(const api::CallContext& context, api::Done done) override;
  // Identical calls of these four methods share a run, and calls whose client has gone are dropped before it begins
  // (SingleFlight).
  void hash(const api::CallContext& context, const limits::Requester& client, api::Done done) override;
  void hash_kv(const api::CallContext& context, const limits::Requester& client, Revision revision,
               api::Done done) override;
  void defragment(const api::CallContext& context, const limits::Requester& client, api::Done done) override;
  void snapshot(const api::CallContext& context, const limits::Requester& client, SnapshotOpened opened) override;
  void move_leader(const api::CallContext& context, MemberId to, api::Done done) override;
  void downgrade(const api::CallContext& context, const etcdserverpb::DowngradeRequest& request,
                 api::Done done) override;

  // Auth. The permissions are checked in apply (AUT-19), and passwords are hashed before they are proposed.
  void authenticate(const api::CallContext& context, std::unique_ptr<etcdserverpb::AuthenticateRequest> request,
                    api::Done done) override;
  void user_add(const api::CallContext& context, std::unique_ptr<etcdserverpb::AuthUserAddRequest> request,
                api::Done done) override;
  void user_change_password(const api::CallContext& context,
                            std::unique_ptr<etcdserverpb::AuthUserChangePasswordRequest> request,
                            api::Done done) override;
  void execute(const api::CallContext& context, api::Command command, std::string_view bytes, api::Done done) override;

  // The read behind the HTTP health checks (HTTP-04, HTTP-05). It runs as root and reads no key, so it only tests that
  // a read gets through.
  void health_read(const api::CallContext& context, api::Consistency consistency, consensus::ReadDone done);

 private:
  struct Metrics;
  struct WaitingRange;
  struct WaitingTxn;
  enum class Authorization : uint8_t { caller, root };

  // Return callbacks that encode the result of a proposal: any response, or one that may be large.
  consensus::ProposalDone respond(api::Done done) const;
  template <class Response>
  consensus::ProposalDone respond_large(api::ResponseDone done) const;
  consensus::ProposalDone respond_to_put(api::ResponseDone&& done) const;
  template <class Response>
  MembershipChanges::MembersDone respond_with_members(api::Done done) const;
  absl::StatusOr<std::string> encode(apply::Result& result) const;
  std::string header() const;

  void start_range(const api::CallContext& context, const api::RangeView& request, const limits::Requester& client,
                   Authorization authorization, api::ResponseDone&& done);
  // Reads on the caller's executor, or on one for long reads if it takes long (LongReads). `done` always runs on the
  // caller's.
  void execute(std::unique_ptr<WaitingRange> waiting);
  void execute(std::unique_ptr<WaitingTxn> waiting);
  absl::StatusOr<api::EncodedResponse> read_range(const api::CallContext& context, const api::RangeView& request,
                                                  limits::StopToken& stop, Authorization authorization) const;
  absl::StatusOr<api::EncodedResponse> encode_range(const api::RangeView& request, limits::StopToken& stop) const;
  absl::StatusOr<api::EncodedResponse> encode_in_key_order(mvcc::ReadTxn& txn, const api::RangeView& request,
                                                           limits::StopToken& stop) const;
  absl::StatusOr<api::EncodedResponse> encode_sorted(mvcc::ReadTxn& txn, const api::RangeView& request,
                                                     limits::StopToken& stop) const;
  void finish_range(const api::RangeView& request, env::Instant started,
                    absl::StatusOr<api::EncodedResponse>&& response, api::ResponseDone& done) const;
  std::unique_ptr<apply::Result> read_txn(const api::CallContext& context, const etcdserverpb::TxnRequest& request,
                                          limits::StopToken& stop) const;
  void finish_txn(const etcdserverpb::TxnRequest& request, env::Instant started, std::unique_ptr<apply::Result> result,
                  consensus::ProposalDone& done) const;
  void warn_of_slow_read(env::Duration took, std::string_view prefix, const std::string& request,
                         const std::string& response, const absl::Status& status) const;

  template <class Request>
  void propose_hashed(const api::CallContext& context, api::Command command, std::unique_ptr<Request> request,
                      api::Done done);
  template <class Request>
  void hash_and_propose(const api::CallContext& context, api::Command command, std::unique_ptr<Request> request,
                        api::Done done);

  absl::Status check_auth_size(api::Command command, size_t request_bytes) const;

  absl::Status authorize(api::RouteRef route, const api::CallContext& context) const;
  void list_alarms_locally(const api::CallContext& context, const etcdserverpb::AlarmRequest& request, api::Done done);
  void start_defragmentation(env::Executor& reply_on, consensus::MemberOperations::Done done);

  const Parts parts_;
  const Options options_;
  const api::Quota quota_;
  std::unique_ptr<Metrics> metrics_;
  CostlyWrites costly_writes_;
  limits::ClientQuota snapshots_;
  SingleFlight<absl::StatusOr<consensus::MemberOperations::BackendHash>> hashes_;
  SingleFlight<absl::StatusOr<mvcc::HashResult>> kv_hashes_;
  SingleFlight<absl::Status> defragmentations_;
  SingleFlight<absl::StatusOr<consensus::MemberOperations::ReadSnapshot>> opened_snapshots_;
};

}  // namespace holdfast::server
