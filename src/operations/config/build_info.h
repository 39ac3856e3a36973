// Describes how this binary was built: its version, commit, compiler and optimization.
#pragma once

#include <string>
#include <string_view>

#include "base/log.h"

namespace holdfast::config {

extern const std::string_view kHoldfastVersion;  // "0.2.1"
#if defined(__aarch64__)
inline constexpr std::string_view kPlatform = "linux/arm64";
#else
inline constexpr std::string_view kPlatform = "linux/amd64";
#endif

std::string_view git_sha();   // the commit at build time, or "unknown" outside a git checkout
std::string_view compiler();  // "g++ 16.2.0"

// Returns the line that an unoptimized binary appends to its version output, including the newline. Empty otherwise.
std::string_view build_notice();

// Returns the output of a tool's `version` command. A tool that was invoked as etcdctl or etcdutl reports etcd's
// version, because scripts parse the output.
std::string tool_version_text(std::string_view program);

// Logs a warning if this is an unoptimized development build, such as the one of `make demo`.
void warn_if_unoptimized(Logger& log);

}  // namespace holdfast::config
