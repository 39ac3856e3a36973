// RunningServer owns the server's threads and ports, and connects them to the member. member::Boot drives the startup
// sequence.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "base/log.h"
#include "base/task.h"
#include "config/command_line.h"
#include "config/config.h"
#include "env/metrics.h"
#include "member/boot.h"
#include "os/posix_file_system.h"
#include "os/prometheus_metrics.h"
#include "os/system.h"
#include "os/thread_executor.h"
#include "os/zap_logger.h"
#include "settings/client_ports.h"

namespace holdfast::app {

class RunningServer {
 public:
  // `request_stop` is called once, on any thread, when the member was removed from its cluster. The caller should then
  // call stop(). `read_again` reads the configuration as a restart would.
  RunningServer(const config::ServerConfig& config, const env::Clock& clock, os::ZapLogger& log,
                os::ProcessExit& process, Task request_stop, std::function<config::Outcome()> read_again);
  ~RunningServer();

  // Opens the data directory, binds the ports and starts the member. Returns when the member runs; it may not be ready
  // to serve yet. A new member may have to wait for others or for DNS. Meanwhile, `interrupted` is polled, and start()
  // returns an error once it is true.
  absl::Status start(const std::function<bool()>& interrupted);
  // Shuts down gracefully: pending calls have the request timeout (5 s plus twice the election timeout) to finish
  // (OPS-17), or 1 s if the member was removed. Blocks until everything is closed.
  void stop();

 private:
  struct Parts;
  absl::Status find_names(const std::function<bool()>& interrupted);
  absl::Status open_peer_server();
  void report_settings();
  void create_boot();
  absl::Status open_member(const std::function<bool()>& interrupted);
  void on_transition(member::Boot::State from, member::Boot::State to);
  void on_removed();
  absl::Status find_certificates();
  absl::Status bind_client_ports();
  absl::Status bind_metrics_ports();
  absl::Status open_backup();
  absl::Status open_audit_log();
  absl::Status open_span_output();
  absl::Status open_metrics_ports();
  void open_services();
  void open_findings();
  void open_monitor();
  std::string metrics_page(settings::MetricsPort port);
  void on_ready();

  const config::ServerConfig& config_;
  const env::Clock& clock_;
  os::ZapLogger& log_;
  os::ProcessExit& process_;
  Task request_stop_;
  const std::function<config::Outcome()> read_again_;
  std::unique_ptr<Parts> parts_;
};

}  // namespace holdfast::app
