// Inspection collects diagnostics about the server process and its host for `holdfastctl doctor`: the settings and the
// server log (both redacted), certificate expiry, missing files, and fsync latency. Not thread-safe. Its arguments must
// outlive it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "os/zap_logger.h"

namespace holdfastpb {
class InspectResponse;
}

namespace holdfast::app {

// Appends to a temporary file and fsyncs it, as the WAL does: `count` times, or until `limit` has passed. Returns the
// times in ascending order, at least one. `path` must not exist.
absl::StatusOr<std::vector<env::Duration>> measure_syncs(env::FileSystem& files, const env::Clock& clock,
                                                         const std::string& path, size_t count, env::Duration limit);

class Inspection {
 public:
  Inspection(const config::ServerConfig& config, std::string wal_directory, std::string database, os::ZapLogger& log,
             env::FileSystem& files, const env::Clock& clock)
      : config_(config),
        wal_directory_(std::move(wal_directory)),
        database_(std::move(database)),
        log_(log),
        files_(files),
        clock_(clock) {}

  // Fills `response` with the diagnostics. Unless it has a recent measurement of the fsync latency, it blocks to take
  // one, for at most half a second plus one fsync.
  void describe(holdfastpb::InspectResponse& response);

 private:
  void add_certificates(holdfastpb::InspectResponse& response) const;

  const config::ServerConfig& config_;
  const std::string wal_directory_, database_;
  os::ZapLogger& log_;
  env::FileSystem& files_;
  const env::Clock& clock_;

  std::optional<env::Instant> measured_at_;
  absl::StatusOr<std::vector<env::Duration>> syncs_;
};

}  // namespace holdfast::app
