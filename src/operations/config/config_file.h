// Reads the configuration file (--config-file) in etcd's format, YAML or JSON (FLG-03). A duration without a unit
// is in nanoseconds.
// TLS settings are in the sections client-transport-security and peer-transport-security. Keys aren't case-sensitive.
// etcd ignores unknown keys. Here, they are errors if they could leave the member less protected than intended, or
// are another spelling of a flag, and warnings otherwise (docs/decisions/0092).
//
// parse_log_rotation() parses the JSON value of --log-rotation-config-json.
#pragma once

#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/command_line.h"
#include "config/config.h"

namespace holdfast::config {

// Applies the settings in `text` to `config`, which must contain the defaults. Returns InvalidArgument with the key for
// a value of the wrong type, an unknown key in a TLS section, and a flag's name in the wrong place. Adds a warning to
// `notices` for each other unknown key. Doesn't check whether settings fit together.
absl::Status apply_config_file(std::string_view text, ServerConfig& config, std::vector<Notice>& notices);

// One flat JSON object of log rotation settings (--log-rotation-config-json), with etcd's error texts.
absl::StatusOr<LogRotation> parse_log_rotation(std::string_view json);

}  // namespace holdfast::config
