// Serves the health checks /health, /livez and /readyz (HTTP-04..06, MET-13; etcd api/etcdhttp/health.go). A request
// runs its checks one after the other, in etcd's order. StartupProbes serves /livez and /readyz while the member is
// still starting.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "env/metrics.h"
#include "http/http_replies.h"
#include "net/listener.h"
#include "server/v3_server.h"

namespace holdfast::gateway {

// Responds in the format of /health, and returns the body. An empty `reason` means healthy.
std::string respond_with_health(const http::HttpReply& reply, std::string_view reason);

// Serves /livez and /readyz while a member starts: it is alive but not ready, and both responses name the current step.
// Thread-safe.
class StartupProbes final : public http::HttpHandler {
 public:
  // Sets the startup step that the responses name, such as "opening the ports".
  void set_step(std::string step) {
    const MutexLock lock(mutex_);
    step_ = std::move(step);
  }
  // While true, connections other than probes are closed instead of waiting for the start, so that clients behind a TCP
  // balancer try another member.
  void set_refuses_clients(bool refuses) { refuses_clients_ = refuses; }
  // For Listener::start_early(): serves HTTP/1 requests for these two paths. Other connections wait, or are refused.
  net::ChooseProtocol choose_protocol();

 private:
  void handle(http::HttpExchangeRef exchange) override;

  const http::HttpOptions options_{.keep_alive = false};  // the next request may not be a probe
  std::atomic<bool> refuses_clients_ = false;
  Mutex mutex_;
  std::string step_ ABSL_GUARDED_BY(mutex_) = "opening the ports";
};

class HealthEndpoints {
 public:
  struct Options {
    // Timeout for the read with which /health tests the member. etcd uses its general request timeout (PUT-07).
    env::Duration request_timeout = std::chrono::seconds(7);
    // While this returns true, linearizable checks fail, because the client ports are closed (jobs::AuthBootstrap).
    std::function<bool()> waits_for_auth = {};
    // While this returns true, the member rejects puts, and /health fails as it does during the NOSPACE alarm.
    std::function<bool()> is_index_full = [] { return false; };
  };
  HealthEndpoints(server::V3Server& v3, env::Metrics& metrics, Logger& log, Options options);

  // Returns false if `path` isn't a health check. Otherwise responds through `reply`, now or later.
  bool handle(std::string_view path, const http::HttpReply& reply);

 private:
  enum class Check : uint8_t { data_corruption, serializable_read, linearizable_read, non_learner };
  struct Kind {
    std::string_view type;  // "livez", "readyz"
    std::vector<Check> checks;
  };
  struct Run;

  static std::string_view name(Check check);
  void read_for(const http::HttpExchange& exchange, env::Instant deadline, api::Consistency consistency, auto done);
  void serve_health(const http::HttpReply& reply);
  void finish_health(const http::HttpReply& reply, std::string_view reason);
  void serve_checks(const http::HttpReply& reply, std::string_view path, const Kind& kind, std::vector<Check> checks);
  std::vector<Check> without_excluded(const Kind& kind, const http::QueryPairs& query);
  void step(std::shared_ptr<Run> run);  // shared by the checks' callbacks
  void run_check(const Run& run, Check check, consensus::ReadDone done);
  void record(Run& run, Check check, const absl::Status& status);
  void finish(const Run& run);

  server::V3Server& v3_;
  env::Metrics& metrics_;
  Logger& log_;
  const Options options_;
  const Kind livez_;
  const Kind readyz_;
  env::Counter& health_success_;
  env::Counter& health_failures_;
};

}  // namespace holdfast::gateway
