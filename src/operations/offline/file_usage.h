// usage_in_file() reports the space usage by key prefix in a snapshot or a database file, as a member does for its own.
#pragma once

#include <string>

#include "monitor/usage_messages.h"
#include "recovery/tool_environment.h"

namespace holdfast::offline {

// Holds the prefix's keys in memory.
absl::StatusOr<holdfastpb::UsageResponse> usage_in_file(const recovery::ToolEnvironment& tool, const std::string& path,
                                                        const holdfastpb::UsageRequest& request);

}  // namespace holdfast::offline
