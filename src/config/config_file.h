// Reads the configuration file (--config-file) in etcd's format, YAML or JSON (FLG-03). Durations are integer
// nanoseconds.
// TLS settings are in the sections client-transport-security and peer-transport-security. Keys aren't case-sensitive,
// and unknown keys are ignored.
//
// parse_log_rotation() parses the JSON value of --log-rotation-config-json.
#pragma once

#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/command_line.h"
#include "config/config.h"

namespace holdfast::config {

// Applies the settings in `text` to `config`, which must contain the defaults. Returns InvalidArgument with the key if
// a value has the wrong type. Adds a warning to `notices` for each key that etcd 3.7 no longer has. Doesn't check
// whether settings fit together.
absl::Status apply_config_file(std::string_view text, ServerConfig& config, std::vector<Notice>& notices);

// One flat JSON object of log rotation settings (--log-rotation-config-json), with etcd's error texts.
absl::StatusOr<LogRotation> parse_log_rotation(std::string_view json);

}  // namespace holdfast::config
