// Inspection observes a running member, its process and its host, for the member's own checks and for `holdfastctl
// doctor`. Except for observe(), it may block, and must be used on one thread. Its parts must outlive it.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "doctor/report.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "member/member.h"
#include "os/prometheus_metrics.h"
#include "os/zap_logger.h"
#include "preflight/settings_check.h"
#include "rpc/audit_log.h"

namespace holdfast::inspection {

class Inspection {
 public:
  struct Parts {
    const config::ServerConfig& config;
    const cluster::MemberConfig& settings;
    preflight::SettingsWatch& settings_watch;
    const member::Member& member;
    os::PrometheusMetrics& metrics;
    os::ZapLogger& log;
    env::FileSystem& files;
    const env::Clock& clock;
    std::function<void(holdfastpb::InspectResponse&)> describe_backup;
    const settings::LoadedTls& loaded_tls;
    const server::Authenticator& users;
    rpc::AuditLog* audit;  // null without --audit-log
  };
  explicit Inspection(Parts parts) : parts_(std::move(parts)) {}

  // See doctor::FindingMonitor::Parts.
  doctor::MemberReport inspect();
  void observe(doctor::MemberReport& report) const;
  // Adds the settings and the server log, both redacted, and the fsync latency. Unless it has a recent measurement of
  // that, it takes one, for at most half a second plus one fsync.
  void add_details(holdfastpb::InspectResponse& response);

 private:
  void read_metrics(doctor::MemberReport& report);
  std::optional<cluster::Finding> check_root_password();

  const Parts parts_;
  const env::Instant started_ = parts_.clock.now();
  struct Sample {
    env::Instant time;
    std::map<std::string, double> metrics;
  };
  std::deque<Sample> samples_;                              // of the last minutes
  std::pair<std::string, std::string> checked_root_login_;  // password and hash, to avoid repeating bcrypt
  bool root_password_matches_ = true;
  std::optional<env::Instant> measured_at_;
  absl::StatusOr<std::vector<env::Duration>> syncs_;
};

}  // namespace holdfast::inspection
