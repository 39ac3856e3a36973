// These functions remove a member's secrets from what it reports to `holdfastctl doctor`.
#pragma once

#include <string>

#include "config/config.h"

namespace holdfast::inspection {

// Returns each flag and its value, one per line.
std::string settings_without_secrets(const config::ServerConfig& config);

// Replaces each line of the server log that may contain a secret.
std::string log_without_secrets(const std::string& log, const config::ServerConfig& config);

}  // namespace holdfast::inspection
