// V3Server executes a member's KV, Lease, Maintenance, Cluster and Auth requests, between the RPC layer and consensus
// (etcd v3_server.go with the checks of v3rpc/key.go and quota.go). MemberApi, HTTP health checks and simulated clients
// call it.
//
// Calls: on context.reply_on. `done` runs exactly once on the same executor, perhaps inside the call. A view's bytes
// and what a `client` refers to must live until `done` has run; other `bytes` only until the call returns. The returned
// status is one of base/errors.h, or CANCELLED or DEADLINE_EXCEEDED with gRPC's text if the client gave up (GEN-12).
//
// Put, Txn and LeaseGrant check the quota first, then the request's fields, and then propose (GEN-15). If the quota is
// exceeded, the member raises the NOSPACE alarm before it returns no_space.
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
#include "api/call.h"
#include "api/quota.h"
#include "api/request_views.h"
#include "auth/password.h"
#include "auth/permissions.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "consensus/wait_table.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "mvcc/store.h"
#include "server/client_limits.h"
#include "server/long_reads.h"
#include "server/range_stream.h"

namespace etcdserverpb {
class AlarmRequest;
class AuthUserAddRequest;
class AuthUserChangePasswordRequest;
class CompactionRequest;
class DeleteRangeRequest;
class HashKVResponse;
class HashResponse;
class LeaseGrantRequest;
class LeaseRevokeRequest;
class MemberListResponse;
class StatusResponse;
class TxnRequest;
class TxnResponse;
}  // namespace etcdserverpb

namespace holdfast::server {

using RangeDone = api::Done;
template <class T>
using MessageDone = UniqueFunction<void(absl::StatusOr<std::unique_ptr<T>>)>;

class V3Server {
 public:
  struct Options {
    int max_txn_ops = 128;
    uint64_t max_request_bytes = 1'572'864;
    int64_t quota_backend_bytes = 0;  // --quota-backend-bytes: 0 = 2 GiB, negative = none
    env::Duration warning_apply_duration = std::chrono::milliseconds(100);
    Thresholds thresholds = {};
  };
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    consensus::MemberOperations& operations;
    const auth::Permissions& permissions;
    auth::Passwords& passwords;
    consensus::RequestIdGenerator& ids;
    const env::Clock& clock;
    env::Metrics& metrics;
    Logger& log;
    std::vector<env::Executor*> readers = {};  // see LongReads
  };
  V3Server(Parts parts, Options options);
  ~V3Server();

  const consensus::MemberInfo& member() const { return parts_.member; }
  const Options& options() const { return options_; }

  // --- KV ---

  void range(const consensus::CallContext& context, const api::RangeView& request, api::Requester client,
             RangeDone done);
  // The same, but a large answer comes in pieces.
  void range_in_pieces(const consensus::CallContext& context, const api::RangeView& request, api::Requester client,
                       api::AnswerDone&& done);
  // Checks the request, waits for the read index if the stream is linearizable, and returns the stream to read from.
  using StreamOpened = UniqueFunction<void(absl::StatusOr<std::unique_ptr<RangeStream>>)>;
  void range_stream(const consensus::CallContext& context, const api::RangeView& request, api::Requester client,
                    StreamOpened opened);
  // The response headers contain only the revision; the caller completes them with fill_header(). Large responses
  // lack pairs; see apply::serialize_answer().
  void put(const consensus::CallContext& context, const api::PutView& request, consensus::ProposalDone done);
  void delete_range(const consensus::CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                    std::string_view bytes, consensus::ProposalDone done);
  void txn(const consensus::CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request,
           std::string_view bytes, api::Requester client, consensus::ProposalDone done);
  // With `physical`, returns when the old revisions are deleted and the deletion is durable (KV-29).
  void compact(const consensus::CallContext& context, const etcdserverpb::CompactionRequest& request,
               std::string_view bytes, consensus::ProposalDone done);

  // Null: the I/O threads have to do everything.
  LongReads* long_reads() { return long_reads_.has_threads() ? &long_reads_ : nullptr; }

  // --- Watch ---

  // Call it when a watcher is created, with the range as the client sent it (WAT-06, TRP-22).
  absl::Status may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const {
    return parts_.permissions.may_range(who, key, end);
  }

  // --- Lease ---

  void lease_grant(const consensus::CallContext& context, const etcdserverpb::LeaseGrantRequest& request,
                   std::string_view bytes, consensus::ProposalDone done);
  void lease_revoke(const consensus::CallContext& context, const etcdserverpb::LeaseRevokeRequest& request,
                    std::string_view bytes, consensus::ProposalDone done);

  // --- Auth; the permissions are checked in apply (AUT-19) ---

  void propose_auth(const consensus::CallContext& context, api::Command command, std::string_view bytes,
                    consensus::ProposalDone done);
  // These two hash the password before they propose the request.
  void user_add(const consensus::CallContext& context, std::unique_ptr<etcdserverpb::AuthUserAddRequest> request,
                consensus::ProposalDone done);
  void user_change_password(const consensus::CallContext& context,
                            std::unique_ptr<etcdserverpb::AuthUserChangePasswordRequest> request,
                            consensus::ProposalDone done);

  // --- Maintenance and Cluster; headers are complete, except alarm()'s ---

  void alarm(const consensus::CallContext& context, const etcdserverpb::AlarmRequest& request, std::string_view bytes,
             consensus::ProposalDone done);
  absl::StatusOr<std::unique_ptr<etcdserverpb::StatusResponse>> status(const consensus::CallContext& context) const;
  // Equal calls of these four share a run, and calls whose client has gone are dropped before it begins (SharedRuns).
  void hash(const consensus::CallContext& context, api::Requester client, MessageDone<etcdserverpb::HashResponse> done);
  void hash_kv(const consensus::CallContext& context, api::Requester client, Revision revision,
               MessageDone<etcdserverpb::HashKVResponse> done);
  void defragment(const consensus::CallContext& context, api::Requester client, consensus::MemberOperations::Done done);
  // The backend as a bbolt file, in pieces (MNT-08). While it exists, the database can't reuse the pages that it needs.
  // So there is a limit on what clients may hold; above it, snapshot() returns too_many_requests.
  struct ClientSnapshot {
    ClientLimits::Ticket ticket;
    std::unique_ptr<consensus::SnapshotPieces> pieces;
  };
  void snapshot(const consensus::CallContext& context, api::Requester client,
                UniqueFunction<void(absl::StatusOr<ClientSnapshot>)> done);
  using Consistency = api::Consistency;
  void member_list(const consensus::CallContext& context, Consistency consistency,
                   MessageDone<etcdserverpb::MemberListResponse> done);

  // The read behind the HTTP health checks (HTTP-04, HTTP-05). It runs as root and reads no key, so it only tests that
  // a read gets through.
  void health_read(const consensus::CallContext& context, Consistency consistency, consensus::ReadDone done);

 private:
  struct Metrics;
  struct WaitingRange;
  struct WaitingTxn;
  enum class Authorization : uint8_t { caller, root };

  void start_range(const consensus::CallContext& context, const api::RangeView& request, api::Requester client,
                   Authorization authorization, api::AnswerDone&& done);
  // Reads on the caller's executor, or on one for long reads if it takes long (LongReads). `done` always runs on the
  // caller's.
  void execute(std::unique_ptr<WaitingRange> waiting);
  void execute(std::unique_ptr<WaitingTxn> waiting);
  absl::StatusOr<api::Answer> read_range(const consensus::CallContext& context, const api::RangeView& request,
                                         api::Cancelled cancelled, Authorization authorization) const;
  absl::StatusOr<api::Answer> encode_range(const api::RangeView& request, api::Cancelled cancelled) const;
  absl::StatusOr<api::Answer> encode_in_key_order(mvcc::ReadTxn& txn, const api::RangeView& request,
                                                  api::Cancelled cancelled) const;
  absl::StatusOr<api::Answer> encode_sorted(mvcc::ReadTxn& txn, const api::RangeView& request,
                                            api::Cancelled cancelled) const;
  void finish_range(const api::RangeView& request, env::Instant started, absl::StatusOr<api::Answer>&& answer,
                    api::AnswerDone& done) const;
  std::unique_ptr<apply::Result> read_txn(const consensus::CallContext& context,
                                          const etcdserverpb::TxnRequest& request, api::Cancelled cancelled) const;
  void finish_txn(const etcdserverpb::TxnRequest& request, env::Instant started, std::unique_ptr<apply::Result> result,
                  consensus::ProposalDone& done) const;
  void warn_of_slow_read(env::Duration took, std::string_view prefix, const std::string& request,
                         const std::string& response, const absl::Status& status) const;

  template <class Request>
  void propose_hashed(const consensus::CallContext& context, api::Command command, std::unique_ptr<Request> request,
                      consensus::ProposalDone done);

  void propose_copies(consensus::CallContext context, api::Command command, std::string_view bytes, int copies,
                      consensus::ProposalDone done);
  absl::Status check_auth_size(api::Command command, size_t request_bytes) const;

  bool has_room(int64_t cost_bytes) const { return quota_.has_room(parts_.member.quota_size(), cost_bytes); }
  void start_defragmentation(env::Executor& reply_on, consensus::MemberOperations::Done done);
  void refuse_for_room(const consensus::CallContext& context, consensus::ProposalDone done);

  const Parts parts_;
  const Options options_;
  const api::Quota quota_;
  std::unique_ptr<Metrics> metrics_;
  LongReads long_reads_;
  std::atomic<int64_t> value_copies_ = 0;  // puts with ignore_value that are proposed, but not answered
  ClientLimits snapshots_;
  SharedRuns<absl::StatusOr<consensus::MemberOperations::BackendHash>> hashes_;
  SharedRuns<absl::StatusOr<mvcc::HashResult>> kv_hashes_;
  SharedRuns<absl::Status> defragmentations_;
  SharedRuns<absl::StatusOr<consensus::MemberOperations::ReadSnapshot>> opened_snapshots_;
};

}  // namespace holdfast::server
