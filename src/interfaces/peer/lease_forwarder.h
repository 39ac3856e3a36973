// LeaseForwarder forwards lease renewals and lookups from a follower to the leader's peer port. add_lease_endpoints()
// adds the leader's handlers. Other functions encode and decode the requests and responses.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"
#include "http/http.h"
#include "http/http_client.h"
#include "limits/client_quota.h"
#include "net/io_thread.h"
#include "peer/peer_endpoints.h"
#include "peer/transport_environment.h"
#include "server/lease_requests.h"

namespace holdfast::peer {

// Encodes and decodes the protobuf bodies of /leases and /leases/internal (PEERH-04, PEERH-05; etcd
// server/lease/leasehttp, leasepb.LeaseInternalRequest). No I/O.

inline constexpr char kLeasesPath[] = "/leases";
inline constexpr char kLeasesInternalPath[] = "/leases/internal";
inline constexpr size_t kLeaseRequestBytesMax = 64 * 1024;  // VD-26

// etcdserverpb.LeaseKeepAliveRequest and LeaseKeepAliveResponse, without a header.
std::string encode_renew_request(LeaseId id);
std::optional<LeaseId> decode_renew_request(std::string_view bytes);
std::string encode_renew_response(LeaseId id, int64_t ttl);
struct RenewResponse {
  LeaseId id;
  int64_t ttl = 0;
};
std::optional<RenewResponse> decode_renew_response(std::string_view bytes);

struct LookupRequest {
  LeaseId id;
  server::LeaseKeys keys = server::LeaseKeys::left_out;
};
std::string encode_lookup_request(const LookupRequest& request);
std::optional<LookupRequest> decode_lookup_request(std::string_view bytes);
std::string encode_lookup_response(LeaseId id, const server::LeaseInfo& info);
struct LookupResponse {
  LeaseId id;
  server::LeaseInfo info;
};
std::optional<LookupResponse> decode_lookup_response(std::string_view bytes);

// Forwards lease renewals and look-ups to the leader, over its peer port (LEA-10, PEERH-04, PEERH-05; etcd
// leasehttp.RenewHTTP, TimeToLiveHTTP). Doesn't follow redirects (RAFT-29). renew() and time_to_live() may be called on
// any thread. Requests run on the transport's I/O thread.
class LeaseForwarder final : public server::LeaderLessor {
 public:
  // `connections` limits the connections to each leader URL; each carries one request at a time. Connections beyond the
  // first 16 borrow a file descriptor from `descriptors`, which must outlive the forwarder.
  LeaseForwarder(net::IoThread& thread, TransportSettings settings, limits::Limit connections,
                 limits::ClientQuota& descriptors);
  // Must run after the thread has exited, or after stop().
  ~LeaseForwarder() override;
  // Closes all connections. Must be called on the I/O thread. Later requests fail with EtcdError::stopped.
  void stop();

  void renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) override;
  void time_to_live(Question question, server::LeaseKeys keys,
                    UniqueFunction<void(absl::StatusOr<server::LeaseInfo>)> done) override;

 private:
  using ResponseCallback =
      UniqueFunction<void(absl::StatusOr<std::string>)>;  // gets the body of a response with status 200
  struct Request {
    const char* path;
    std::string body;
    env::Instant deadline;
    ResponseCallback on_response;
  };
  struct Connection {
    std::unique_ptr<http::HttpClient> client;
    limits::ClientQuota::Loan descriptor;  // null for the first few
    env::Instant idle_since;
  };
  // HTTP/1.1 carries one request at a time, so the number of connections must grow with the round trip.
  struct Leader {
    std::deque<Request> waiting;
    std::deque<Connection> idle;  // the one that was used last at the back
    std::map<http::HttpClient*, Connection> busy;
    env::Duration round_trip{};  // of the latest completed request
  };

  // Posts `body` to `path` on the I/O thread and calls `on_response` on `question.reply_on`.
  void send_request(Question question, const char* path, std::string body, ResponseCallback on_response);
  void send_waiting(const std::string& url);
  // Adds an idle connection, and returns false if that isn't allowed or not worth it.
  bool connect(Leader& leader, const std::string& url);
  void send(const std::string& url, Leader& leader, Request request);
  void close_unused();

  net::IoThread& thread_;
  const TransportSettings settings_;
  const limits::Limit connections_max_;
  limits::ClientQuota& descriptors_;
  // Used on the I/O thread only:
  std::map<std::string, Leader> leaders_;  // by URL; those with requests or connections
  env::TimerId close_timer_ = 0;
  bool stopped_ = false;
};

// Serves POST /leases and /leases/internal on the peer port: other members renew and look up leases here if this member
// is the leader (PEERH-04, PEERH-05; etcd leasehttp). `leases` must outlive `endpoints`.
void add_lease_endpoints(PeerEndpoints& endpoints, server::LeaseRequests& leases);

}  // namespace holdfast::peer
