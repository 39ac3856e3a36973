// These functions produce hints for unknown or misplaced settings: which flag was probably meant, and
// where it belongs in the configuration file (FLG-03). Pure functions.
#pragma once

#include <string>
#include <string_view>

#include "config/flag_table.h"

namespace holdfast::config {

// Returns the flag that `name` is another spelling of, or null. Compares `name` with the flags' names, and then with
// their keys in the TLS sections of the configuration file. Ignores case, all characters except letters, and a leading
// "ETCD_": both "ETCD_DATA_DIR" and "dataDir" find --data-dir.
const ServerFlag* suggest_flag(std::string_view name);
// Returns the flag whose name is most like `name`; null if none comes close.
const ServerFlag* nearest_flag(std::string_view name);
// True for the flags that decide who may connect and log in.
bool is_security_flag(const ServerFlag& flag);

// Describes where the flag belongs in the configuration file, such as "`cert-file` in the section
// `peer-transport-security`", or "`name` at the top level".
std::string place_in_file(const ServerFlag& flag);

}  // namespace holdfast::config
