// These functions judge settings that were written for another program: for Bitnami's etcd image, or for a script that
// shares etcd's environment. Such a setting prevents the start only if ignoring it could lose data, a backup or access
// control (decision 0126). The only I/O is through ProcessEnvironment::exists.
#pragma once

#include <vector>

#include "absl/status/status.h"
#include "config/command_line.h"

namespace holdfast::config {

// Removes the ETCD_* variables that etcd 3.7 ignores, that Holdfast would reject, and that protect nothing. Adds a
// notice for each. `flags` contains the settings from the command line.
void drop_stray_variables(ProcessEnvironment& process, const ServerConfig& flags, std::vector<Notice>& notices);

// Returns InvalidArgument, with the replacements, if `config` would ignore a variable, the volume or the configuration
// file of Bitnami's image. `config` must be complete, including its default data directory.
absl::Status check_bitnami_settings(ProcessEnvironment& process, const ServerConfig& config,
                                    std::vector<Notice>& notices);

}  // namespace holdfast::config
