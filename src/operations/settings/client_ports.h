// Derives the client ports and their options from the listen URLs and the TLS flags (etcd embed/etcd.go
// configureClientListeners; HTTP-01, HTTP-02, HTTP-14).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/log.h"
#include "config/config.h"
#include "env/file_system.h"
#include "http/browser_policy.h"
#include "http/http.h"
#include "net/listener.h"
#include "tls/certificate_issuer.h"

namespace holdfast::settings {

// Converts the TLS flags into options for the tls library, and creates self-signed certificates (TLS-06, TLS-07).

// Return the TLS restrictions that the flags impose on the remote end, and the server options for a port with the
// certificates `files`. `config` must have passed config::validate_tls().
tls::TlsRestrictions tls_restrictions(const config::ServerConfig& config, const config::TlsFiles& files);
tls::TlsServerOptions tls_settings(const config::ServerConfig& config, const config::TlsFiles& files);
// For the connections that a member opens to its peers.
tls::TlsClientOptions peer_client_settings(const config::ServerConfig& config, const config::TlsFiles& files);

// Returns the certificate files to use. With --auto-tls or --peer-auto-tls and no given certificate, these are cert.pem
// and key.pem in `directory`, which are created unless both exist. Otherwise returns `given`.
absl::StatusOr<config::TlsFiles> self_signed_files(env::FileSystem& files, Logger& log, const config::TlsFiles& given,
                                                   tls::SelfSignedUse use, const std::string& directory,
                                                   const std::vector<Url>& listen_urls, int64_t unix_seconds,
                                                   uint64_t years);

// Returns the browsers that the client and metrics ports admit. The defaults of --cors and --host-whitelist add none.
http::BrowserPolicy browser_policy(const config::ServerConfig& config);

struct Port {
  std::string address;  // as in the URL
  net::ListenerOptions options;
  http::HttpOptions http_options;
  bool grpc = true;
  bool http = true;
  bool secure = false;    // serves an https URL
  bool insecure = false;  // serves an http URL
};

// Deletes the socket file of a unix socket. Call it before binding, to remove a stale file, and after closing (TLS-09).
// Does nothing for other ports.
absl::Status remove_socket_file(env::FileSystem& files, const net::ListenerOptions& options);

// Returns the port of a listen URL, without TLS. Returns InvalidArgument if the port number is invalid.
absl::StatusOr<Port> port_of(const config::ServerConfig& config, const Url& url);

// Returns the ports for --listen-client-urls and --listen-client-http-urls. `tls` is config.client_tls, or the
// certificates that --auto-tls created. URLs with the same address share a port, which then accepts both TLS and plain
// text. Logs a warning if a plain URL ignores the given certificates.
absl::StatusOr<std::vector<Port>> client_ports(const config::ServerConfig& config, const config::TlsFiles& tls,
                                               Logger& log);
// Returns the ports for --listen-metrics-urls.
absl::StatusOr<std::vector<Port>> metrics_ports(const config::ServerConfig& config, const config::TlsFiles& tls);

// Where a request for /metrics came from: a client port, a port of --listen-metrics-urls, or the gRPC proxy.
enum class MetricsPort : uint8_t { client, separate, proxy };
// Applies --traffic-metrics. /metrics is unauthenticated, so by default it names key prefixes only on a port where
// anyone can read all keys anyway.
bool metrics_name_prefixes(const config::ServerConfig& config, MetricsPort port, bool is_auth_enabled);

}  // namespace holdfast::settings
