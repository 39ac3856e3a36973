// These functions apply os::StorageCheck to the paths whose files must last: the data directory, the WAL, the backup
// directory and the audit logs. With HOLDFAST_ALLOW_VOLATILE_STORAGE=1, they accept any writable mount. They block.
#pragma once

#include <vector>

#include "absl/status/status.h"
#include "cluster/finding.h"
#include "config/config.h"
#include "preflight/check_report.h"

namespace holdfast::preflight {

// Returns a permanent error if systemd would delete one of the paths when this process exits. Logs other problems.
absl::Status check_durable_paths(const config::ServerConfig& config, Logger& log);

std::vector<cluster::Finding> diagnose_durable_paths(const config::ServerConfig& config);

// For `holdfast check`: if the configuration file belongs to an installed unit, reports the paths that won't work in
// its sandbox. `inputs` are the files that the member only reads.
void check_paths_in_unit(const config::ServerConfig& config, const std::vector<std::string>& inputs,
                         CheckReport& report);

}  // namespace holdfast::preflight
