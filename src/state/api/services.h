// Kv, Lease, Watch, Cluster, Maintenance and Auth declare etcd's API as C++ interfaces, independent of the transport.
// A member implements them (server/v3_server.h), and rpc/ offers them over gRPC and JSON. Services bundles all six.
// ResponseStream and DatabaseSnapshot deliver a streamed range and a snapshot in pieces.
//
// Methods must be called on context.reply_on. `done` runs there exactly once, perhaps inside the call. `bytes` is the
// serialized request, and must live until the method returns. The bytes that a PutView or RangeView points into, and
// `client` (which identifies the client and reports cancellation), must live until `done` has run. Errors are those of
// base/errors.h, or CANCELLED or DEADLINE_EXCEEDED with gRPC's text if the client gave up (GEN-12).
//
// Thread-safe: several I/O threads may call a service at the same time.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/call.h"
#include "api/command.h"
#include "api/request_views.h"
#include "base/types.h"
#include "limits/limit_table.h"

namespace etcdserverpb {
class AlarmRequest;
class AuthenticateRequest;
class AuthUserAddRequest;
class AuthUserChangePasswordRequest;
class CompactionRequest;
class DeleteRangeRequest;
class DowngradeRequest;
class LeaseGrantRequest;
class LeaseRevokeRequest;
class LeaseTimeToLiveRequest;
class MemberAddRequest;
class MemberUpdateRequest;
class TxnRequest;
}  // namespace etcdserverpb

namespace holdfast::api {

// The messages of a RangeStream call.
class ResponseStream {
 public:
  virtual ~ResponseStream() = default;
  // Reads the next message. The stream must exist until `done` has run. Don't call next() again until then, nor after
  // an error or once is_done() is true.
  virtual void next(Done done) = 0;
  // True if the last message has been read.
  virtual bool is_done() const = 0;
};

class Kv {
 public:
  virtual ~Kv() = default;
  virtual void range(const CallContext& context, const RangeView& request, const limits::Requester& client,
                     ResponseDone&& done) = 0;
  using StreamOpened = UniqueFunction<void(absl::StatusOr<std::unique_ptr<ResponseStream>>)>;
  virtual void range_stream(const CallContext& context, const RangeView& request, const limits::Requester& client,
                            StreamOpened opened) = 0;
  virtual void put(const CallContext& context, const PutView& request, ResponseDone&& done) = 0;
  virtual void delete_range(const CallContext& context, const etcdserverpb::DeleteRangeRequest& request,
                            std::string_view bytes, ResponseDone&& done) = 0;
  virtual void txn(const CallContext& context, std::unique_ptr<etcdserverpb::TxnRequest> request,
                   std::string_view bytes, const limits::Requester& client, ResponseDone&& done) = 0;
  virtual void compact(const CallContext& context, const etcdserverpb::CompactionRequest& request,
                       std::string_view bytes, Done done) = 0;
};

class Lease {
 public:
  virtual ~Lease() = default;
  virtual void grant(const CallContext& context, const etcdserverpb::LeaseGrantRequest& request, std::string_view bytes,
                     Done done) = 0;
  virtual void revoke(const CallContext& context, const etcdserverpb::LeaseRevokeRequest& request,
                      std::string_view bytes, Done done) = 0;
  virtual void keep_alive(const CallContext& context, LeaseId id, Done done) = 0;
  // Fast path of keep_alive(), because keep-alives are the most frequent requests. Returns nothing if the renewal can't
  // finish at once; the caller must then call keep_alive().
  virtual std::optional<absl::StatusOr<std::string>> keep_alive_at_once(const CallContext& context, LeaseId id) = 0;
  virtual void time_to_live(const CallContext& context, const etcdserverpb::LeaseTimeToLiveRequest& request,
                            const limits::Requester& client, Done done) = 0;
  virtual void list(const CallContext& context, const limits::Requester& client, Done done) = 0;
};

// The permission check and the response header for watches. The watchers themselves run in watch::WatchHub.
class Watch {
 public:
  virtual ~Watch() = default;
  // Returns an error unless `who` may watch the range. Call it when a watcher is created, with the range as the client
  // sent it (WAT-06, TRP-22).
  virtual absl::Status may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const = 0;
  // Appends the header of a response as its field 1.
  virtual void append_header(std::string& out, Revision revision) const = 0;
};

class Cluster {
 public:
  virtual ~Cluster() = default;
  virtual void member_list(const CallContext& context, Consistency consistency, Done done) = 0;
  virtual void member_add(const CallContext& context, const etcdserverpb::MemberAddRequest& request, Done done) = 0;
  virtual void member_remove(const CallContext& context, MemberId id, Done done) = 0;
  virtual void member_update(const CallContext& context, const etcdserverpb::MemberUpdateRequest& request,
                             Done done) = 0;
  // `token` is the caller's auth token, which is forwarded to the leader.
  virtual void member_promote(const CallContext& context, MemberId id, std::string token, Done done) = 0;
};

// The database as a file, which is read in pieces (MNT-08). It may be destroyed while a piece is being read.
class DatabaseSnapshot {
 public:
  virtual ~DatabaseSnapshot() = default;
  virtual uint64_t bytes() const = 0;
  virtual const std::string& storage_version() const = 0;
  // Reads the next `size` bytes, or fewer at the end. The caller must wait for `done`, which runs on `reply_on`.
  virtual void next(size_t size, env::Executor& reply_on, Done done) = 0;
  // Returns the SHA-256 of everything read. Must be called once, after the last piece.
  virtual std::string digest() = 0;

  // Whether the download should be aborted. An open snapshot keeps the database from reusing its pages, so the caller
  // must poll pressure() while it sends.
  enum class Pressure : uint8_t {
    none,
    // Abort if the client has stalled: the disk or the quota is full, the database has grown by over 1 GiB, or the member
    // is installing a snapshot.
    short_of_space,
    // Abort now: --limit-open-snapshots was reached, and this snapshot's slot was given to another client host.
    taken_back,
  };
  virtual Pressure pressure() const = 0;
  // How long the client may stall under Pressure::short_of_space before its download is aborted.
  virtual limits::Limit pause_seconds() const = 0;
};

class Maintenance {
 public:
  virtual ~Maintenance() = default;
  virtual void alarm(const CallContext& context, const etcdserverpb::AlarmRequest& request, std::string_view bytes,
                     Done done) = 0;
  virtual void status(const CallContext& context, Done done) = 0;
  virtual void hash(const CallContext& context, const limits::Requester& client, Done done) = 0;
  virtual void hash_kv(const CallContext& context, const limits::Requester& client, Revision revision, Done done) = 0;
  virtual void defragment(const CallContext& context, const limits::Requester& client, Done done) = 0;
  using SnapshotOpened = UniqueFunction<void(absl::StatusOr<std::unique_ptr<DatabaseSnapshot>>)>;
  virtual void snapshot(const CallContext& context, const limits::Requester& client, SnapshotOpened opened) = 0;
  virtual void move_leader(const CallContext& context, MemberId to, Done done) = 0;
  virtual void downgrade(const CallContext& context, const etcdserverpb::DowngradeRequest& request, Done done) = 0;
};

class Auth {
 public:
  virtual ~Auth() = default;
  virtual void authenticate(const CallContext& context, std::unique_ptr<etcdserverpb::AuthenticateRequest> request,
                            Done done) = 0;
  virtual void user_add(const CallContext& context, std::unique_ptr<etcdserverpb::AuthUserAddRequest> request,
                        Done done) = 0;
  virtual void user_change_password(const CallContext& context,
                                    std::unique_ptr<etcdserverpb::AuthUserChangePasswordRequest> request,
                                    Done done) = 0;
  // Executes any other command of the service.
  virtual void execute(const CallContext& context, Command command, std::string_view bytes, Done done) = 0;
};

struct Services {
  Kv& kv;
  Lease& lease;
  Watch& watch;
  Cluster& cluster;
  Maintenance& maintenance;
  Auth& auth;
};

}  // namespace holdfast::api
