// WebConsole serves the files of the web console (apps/console) under /console/ on one client port, and passes all
// other requests on. The files contain no data: the page gets it from the JSON gateway, with its user's permissions.
// Thread-safe.
#pragma once

#include <memory>
#include <string_view>

#include "config/config.h"
#include "http/http.h"
#include "net/listener.h"
#include "settings/client_ports.h"

namespace holdfast::app {

// The metrics that page/cluster.js shows.
inline constexpr const char* kConsoleMetrics[] = {
    "etcd_debugging_mvcc_keys_total",   "etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_slow_watcher_total",
    "holdfast_server_quota_used_ratio", "holdfast_backup_age_seconds",       "holdfast_backup_interval_seconds",
    "holdfast_backup_restorable"};

// Logs the console's URL.
void log_console_address(const config::ServerConfig& config, const std::vector<settings::Port>& ports, Logger& log);

class WebConsole : public http::HttpHandler {
 public:
  // `next` handles all requests that aren't for the console. Unless --enable-console is given, the console is served
  // only if `listener` has a loopback address. `config` and `next` must outlive this object.
  WebConsole(const config::ServerConfig& config, const net::ListenerOptions& listener, http::HttpHandler& next);

  void handle(http::HttpExchangeRef exchange) override;
  std::unique_ptr<http::HttpBodySink> receive(const http::HttpExchangeRef& exchange) override {
    return next_.receive(exchange);
  }

 private:
  const config::ServerConfig& config_;
  const bool is_enabled_;
  http::HttpHandler& next_;
};

}  // namespace holdfast::app
