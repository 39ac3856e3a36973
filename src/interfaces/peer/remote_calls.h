// Implements cluster::RemoteCluster: sends single HTTP/1.1 requests to the peer ports of other members, each on its own
// connection (RAFT-29; etcd server/etcdserver/cluster_util.go). parse_versions() parses a member's response to
// /version.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cluster/remote_cluster.h"
#include "http/http_client.h"
#include "net/io_thread.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

class RemoteCalls final : public cluster::RemoteCluster {
 public:
  // `thread` and `settings` must outlive the object. Works as soon as the thread runs, even before
  // RaftTransport::start().
  RemoteCalls(net::IoThread& thread, const TransportSettings& settings) : thread_(thread), settings_(settings) {}

  void get_members(const Request& request, Done<Membership> done) override;
  void get_versions(const Request& request, Done<Versions> done) override;
  void get_status(const Request& request, const std::vector<std::string>& own_urls,
                  Done<cluster::MemberStatus> done) override;
  void is_downgrading(const Request& request, Done<bool> done) override;
  void get_hash(const Request& request, ClusterId cluster, Revision revision, Done<mvcc::HashResult> done) override;
  void request_repair(const Request& request, std::string body, Done<std::string> done) override;
  void promote(const Request& request, MemberId id, const std::string& token,
               Done<std::vector<membership::MemberRecord>> done) override;

  // Sends any request to a member. Calls `respond` on `request.reply_on` with the response, whatever its status code,
  // or with UNAVAILABLE.
  using ResponseCallback = UniqueFunction<void(absl::StatusOr<http::HttpResponse>)>;
  static constexpr size_t kDefaultResponseBytesMax = 4 << 20;  // enough for any member list
  void send_request(const Request& request, http::HttpClientRequest http, ResponseCallback respond,
                    size_t bytes_max = kDefaultResponseBytesMax);

 private:
  net::IoThread& thread_;
  const TransportSettings& settings_;
};

// Parses {"etcdserver":"X.Y.Z","etcdcluster":"X.Y.Z"}; returns nothing if it is invalid. Exposed for tests.
std::optional<cluster::RemoteCluster::Versions> parse_versions(std::string_view json);

}  // namespace holdfast::peer
