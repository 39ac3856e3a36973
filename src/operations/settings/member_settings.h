// Converts the user's configuration into the options of the server's components. Also finds the members of a new
// cluster through DNS.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "client/options.h"
#include "cluster/member_config.h"
#include "config/config.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "env/process.h"
#include "grpc/grpc_server.h"
#include "http/http.h"
#include "net/listener.h"
#include "os/log_file.h"
#include "peer/transport_environment.h"

namespace holdfast::settings {

absl::StatusOr<cluster::MemberConfig> member_settings(const config::ServerConfig& config);
os::RotationSettings rotation_settings(const config::LogRotation& flags);

// Applies --auth-token, --auth-token-ttl and --bcrypt-cost. Reads the JWT key files.
absl::Status read_auth_settings(const config::ServerConfig& config, env::FileSystem& files, Logger& log,
                                cluster::MemberConfig& member);
// For tests: sets small thresholds and logs a warning if HOLDFAST_TEST_THRESHOLDS is "small". Another value is an
// error.
absl::Status read_test_thresholds(Logger& log, cluster::MemberConfig& member);
grpc::GrpcOptions grpc_settings(const config::ServerConfig& config, const limits::Limits& limits);
// How this member connects to its peers.
struct PeerDialling {
  std::string tls_name;       // name that their certificates must contain; empty: each peer's own host name
  std::string local_address;  // source address, see config::find_local_address(); empty: the system's choice
};
// Options of the transport to the peers. Received snapshots are stored in the member's snapshot directory.
peer::TransportSettings transport_settings(const config::ServerConfig& config, const cluster::MemberConfig& member,
                                           const config::TlsFiles& tls, const PeerDialling& dialling, Logger& log);
absl::StatusOr<net::ListenerOptions> peer_listener_settings(const config::ServerConfig& config, const Url& url,
                                                            const config::TlsFiles& tls);
http::HttpOptions peer_http_settings(const config::ServerConfig& config);
// Largest request body of the JSON gateway in bytes. Base64 makes a message a third longer.
size_t json_bytes_max(const config::ServerConfig& config);

// If --initial-cluster isn't given, the members of a new cluster come from DNS SRV records (--discovery-srv), or from
// the discovery service of another cluster (--discovery-endpoints). See OPS-01..04; etcd embed/config.go
// PeerURLsMapAndToken.

client::Options discovery_connection(const config::DiscoveryConfig& discovery);

// Sets settings.initial_cluster from DNS. Sets `peer_tls_name` if the peers' certificates must contain the domain
// instead of each peer's host name. Blocks during the DNS queries.
absl::Status find_initial_cluster_by_dns(const config::ServerConfig& config, env::NameResolver& names, Logger& log,
                                         cluster::MemberConfig& settings, std::string& peer_tls_name);

// Sets the metrics that never change: version, member id, quota and feature gates.
void export_constant_metrics(const config::ServerConfig& config, MemberId id, env::Metrics& metrics);

}  // namespace holdfast::settings
