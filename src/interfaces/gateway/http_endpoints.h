// Routes the HTTP requests of a client port or metrics port, after checking host whitelist and CORS (HTTP-04..14).
// Serves /metrics, /version, /debug/vars and health checks itself, and passes /v3/ to the JSON gateway.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "env/metrics.h"
#include "gateway/gateway.h"
#include "gateway/health_endpoints.h"
#include "http/http.h"
#include "http/http_replies.h"
#include "server/v3_server.h"

namespace holdfast::gateway {

class HttpEndpoints : public http::HttpHandler {
 public:
  // A variable for /debug/vars. `json` is called for each request.
  struct DebugVar {
    std::string name;
    std::function<std::string()> json;
  };
  enum class Port : uint8_t {
    client,
    metrics  // --listen-metrics-urls: only /metrics and health checks, without a host check (HTTP-14)
  };
  struct Options {
    Port port = Port::client;
    // If empty, or with "*", everything is allowed (HTTP-11, HTTP-12).
    std::set<std::string, std::less<>> host_whitelist = {"*"};
    std::set<std::string, std::less<>> cors_origins = {"*"};
    HealthEndpoints::Options health;
    // Serves /debug/pprof and the paths below it (HTTP-10). Empty: they get 404.
    std::function<void(const std::string& path, const http::HttpReply&)> profiles = {};
    // Returns true while a client certificate's common name (CN) identifies a user: --client-cert-auth is set and auth
    // is enabled. The gateway doesn't authenticate by CN, so /v3/ requests whose certificate has one are then rejected
    // (GW-11). An empty function counts as false.
    std::function<bool()> common_names_are_users = {};
  };
  struct Parts {
    server::V3Server& v3;
    env::Metrics& metrics;
    Logger& log;
    // Returns Prometheus text; called on I/O threads. `is_proxied`: the gRPC proxy passes it on to unknown readers.
    std::function<std::string(bool is_proxied)> metrics_text;
    std::vector<DebugVar> debug_vars;  // in addition to raft.status
    const Gateway* gateway = nullptr;  // null: paths below /v3/ get 404
  };
  HttpEndpoints(Parts parts, Options options);

  void handle(http::HttpExchangeRef exchange) override;
  std::unique_ptr<http::HttpBodySink> receive(const http::HttpExchangeRef& exchange) override;

 private:
  bool host_is_allowed(const http::HttpExchange& exchange) const;
  bool expects_common_name(const std::string& path, const http::HttpExchange& exchange) const;
  http::HttpFields cors_fields(const http::HttpRequest& request) const;
  void route(const std::string& path, http::HttpExchangeRef exchange, http::HttpFields cors);
  void serve_version(const http::HttpReply& reply);
  void serve_metrics(const http::HttpReply& reply);
  void serve_debug_vars(const http::HttpReply& reply);

  Parts parts_;
  const Options options_;
  HealthEndpoints health_;
  env::Counter& scrapes_;
  env::Gauge& scrapes_in_flight_;
};

// Returns the host of a Host field without its port, or all of `host` if it isn't host:port (Go's net.SplitHostPort).
std::string_view host_name(std::string_view host);

}  // namespace holdfast::gateway
