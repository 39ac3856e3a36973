// config_of() returns the configuration that a server with these flags would have.
#pragma once

#include <string>
#include <vector>

#include "base/check.h"
#include "config/command_line.h"

namespace holdfast::config {

inline Outcome outcome_of(const std::vector<std::string>& flags) {
  ProcessEnvironment process_environment;
  return read_configuration(flags, process_environment);
}

inline ServerConfig config_of(const std::vector<std::string>& flags) {
  const Outcome outcome = outcome_of(flags);
  CHECK(outcome.next == Outcome::Next::run, "{}{}", outcome.error, outcome.to_stderr);
  return outcome.config;
}

}  // namespace holdfast::config
