// Keeps a misspelled or mangled setting from selecting an empty data directory in place of the intended one.
#pragma once

#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/command_line.h"

namespace holdfast::config {

// If an unknown key or variable looks like a setting that locates the data, returns that flag's name, and otherwise "".
std::string_view location_flag_like(std::string_view name);

// Refuses to create a data or WAL directory if its name has invisible characters, quotes or an unexpanded variable, or if
// it is the default one only because a setting was ignored (Notice::meant). A directory that has data stays in use.
// Call it once the defaults are set.
absl::Status check_data_location(ProcessEnvironment& process, const ServerConfig& config, std::vector<Notice>& notices);

}  // namespace holdfast::config
