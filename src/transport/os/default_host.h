// Finds the address at which other machines can most likely reach this one (FLG-07; etcd pkg/netutil).
#pragma once

#include <string>

#include "absl/status/statusor.h"

namespace holdfast::os {

// Returns an address of the interface with the default route, or NotFound. `root` is prefixed to paths, for tests.
absl::StatusOr<std::string> find_default_host(const std::string& root = "");

}  // namespace holdfast::os
