// PeerEndpoints routes the HTTP requests on the peer port to their handlers (PEERH-01..08; etcd etcdhttp/peer.go). Serves /raft,
// /members, /version, /downgrade/enabled and /members/hashkv; other parts add their own handlers.
//
// promote_endpoint() returns the handler for promotions that other members forward. Other functions encode and parse
// the JSON of /members/hashkv.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/log.h"
#include "base/types.h"
#include "consensus/member_info.h"
#include "consensus/repair_source.h"
#include "consensus/request_path.h"
#include "http/http.h"
#include "mvcc/store.h"
#include "net/listener.h"
#include "peer/headers.h"
#include "peer/raft_endpoints.h"
#include "server/membership_changes.h"
#include "server/single_flight.h"
#include "startup/auto_finder.h"
#include "startup/data_repair.h"

namespace holdfast::peer {

// Encodes and parses the JSON bodies of GET /members/hashkv, in the format of Go's encoding/json for etcd's structs
// (PEERH-06; etcd server/etcdserver/corrupt.go).

inline constexpr const char* kHashKvPath = "/members/hashkv";

std::string hash_request_json(Revision revision);
std::string hash_response_json(const mvcc::HashResult& hash);
// Both return nothing if the JSON is invalid. Members before 3.6 don't send the hash's revision: it is 0 then.
std::optional<Revision> parse_hash_request(std::string_view json);
std::optional<mvcc::HashResult> parse_hash_response(std::string_view json);

// Used on the transport's thread only, except before the port is served.
class PeerEndpoints final : public http::HttpHandler {
 public:
  using Handler = std::function<void(http::HttpExchangeRef)>;
  // `posted_bytes_max` limits the total size of the raft messages that are being received by HTTP POST at one time.
  // `gate` guards the routes for api::Allowed::member. If it is null, every sender counts as a member.
  PeerEndpoints(RaftTransport& transport, Logger& log, size_t posted_bytes_max = kMessageBytesMax,
                MemberGate* gate = nullptr);

  struct Parts {
    const consensus::MemberInfo& member;
    consensus::MemberOperations& operations;
    consensus::LinearizableReader& reader;
    std::string max_cluster_version = {};  // --max-cluster-version, which caps the server version in /version
  };
  // Sets the member that serves the requests. Must be called before the port is served, and after
  // RaftTransport::start().
  void use(const Parts& parts);
  // Adds a handler for `path`, and for all paths below it if it ends with '/'. The path must be in api::kRoutes. Must be called before the port is served.
  void add(std::string path, Handler handler);

  void handle(http::HttpExchangeRef exchange) override;
  std::unique_ptr<http::HttpBodySink> receive(const http::HttpExchangeRef& exchange) override;

 private:
  const Identity& self() const { return transport_.environment().self; }
  void serve_members(const http::HttpExchangeRef& exchange);
  void serve_version(const http::HttpExchangeRef& exchange);
  void serve_downgrade_enabled(http::HttpExchangeRef exchange);
  void serve_hash_kv(http::HttpExchangeRef exchange);

  RaftTransport& transport_;
  Logger& log_;
  MemberGate* const gate_;
  RaftEndpoints raft_;
  std::map<std::string, Handler, std::less<>> handlers_;
  std::optional<Parts> parts_;
  server::SingleFlight<absl::StatusOr<mvcc::HashResult>> hashes_{
      [this](int64_t revision, env::Executor& reply_on, auto done) {
        parts_->operations.comparable_hash_kv(reply_on, Revision(revision), std::move(done));
      }};
};

// Serves POST /members/promote/{decimal id} on the peer port: other members forward promotions to the leader here
// (PEERH-03; etcd etcdhttp/peer.go).

inline constexpr const char* kPromotePath = "/members/promote/";

// Returns the user of the token that the other member forwards, or an error if the token is invalid. The token is empty
// if the client sent none. `is_verified` is true if that member has a valid peer certificate. Called on the peer thread.
using IdentifyToken = std::function<absl::StatusOr<auth::Caller>(std::string_view token, bool is_verified)>;

// Returns the handler for PeerEndpoints::add(kPromotePath, ...). The references must outlive it.
PeerEndpoints::Handler promote_endpoint(const Identity& self, server::MembershipChanges& membership,
                                        IdentifyToken identify, Logger& log);

inline constexpr const char* kStatusPath = "/holdfast/status";
// Returns the handler for PeerEndpoints::add(kStatusPath, ...), which responds with the result of `status` as JSON.
PeerEndpoints::Handler status_endpoint(std::function<cluster::MemberStatus()> status);

// WaitingEndpoints serves the peer port before the member runs. It always serves kProofsPath. While startup::AutoFinder looks for a cluster, it serves
// kStatusPath, and tells the finder when a running member sends a request, because that proves that a cluster exists.
// While startup::DataRepair runs, it serves kRepairPath. Thread-safe.
class WaitingEndpoints final : public http::HttpHandler {
 public:
  // `auditor` may be null.
  WaitingEndpoints(http::HttpOptions options, MemberGate& gate, api::Auditor* auditor)
      : options_(std::move(options)), gate_(gate), auditor_(auditor) {
    options_.keep_alive = false;  // the next request may be for the member
  }
  // Both may be null, and must outlive the listeners.
  void use(startup::AutoFinder* finder, startup::DataRepair* repair) {
    finder_ = finder;
    repair_ = repair;
  }
  // Returns the callback for Listener::start_early(). After use(), it also accepts status, repair and raft stream requests; the last get
  // a 503. Other connections wait until the member has started.
  net::ChooseProtocol choose_protocol();

 private:
  void handle(http::HttpExchangeRef exchange) override;

  std::atomic<startup::AutoFinder*> finder_ = nullptr;
  std::atomic<startup::DataRepair*> repair_ = nullptr;
  http::HttpOptions options_;
  MemberGate& gate_;
  api::Auditor* const auditor_;
};

// Holdfast members use this path to request the data with which they repair their WALs and databases
// (cluster/repair_messages.h).
inline constexpr const char* kRepairPath = "/holdfast/repair";
// Returns the handler for PeerEndpoints::add(kRepairPath, ...). `source` must outlive it. `auditor` may be null.
PeerEndpoints::Handler repair_endpoint(consensus::RepairSource& source, api::Auditor* auditor);

}  // namespace holdfast::peer
