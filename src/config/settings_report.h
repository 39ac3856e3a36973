// Builds what the server reports at its start: its version, and the log line with all settings.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "config/config.h"
#include "membership/version.h"

namespace holdfast::config {

// Version information: Holdfast's version, the matching etcd version, the commit and the compiler.
using membership::kEtcdVersion;
extern const std::string_view kHoldfastVersion;
#if defined(__aarch64__)
inline constexpr std::string_view kPlatform = "linux/arm64";
#else
inline constexpr std::string_view kPlatform = "linux/amd64";
#endif
std::string_view git_sha();   // commit of the source tree at build time; "unknown" outside git
std::string_view compiler();  // "g++ 12.2.0"

// Builds the log line with all settings at the start, with etcd's field names (etcd server/embed/etcd.go print). People
// and etcd's own tests search for it.

// Settings that are only known during the start.
struct StartFacts {
  bool member_initialized = false;  // it has a log from an earlier run; the next two are empty then
  std::string initial_cluster;
  std::string initial_cluster_token;
  std::string local_address;
  std::string member_dir;
  int64_t quota_backend_bytes = 0;
  size_t cpus = 0;  // that the process may use
  size_t io_threads = 0;
};

// Returns the fields of "starting an etcd server". They contain Holdfast's version and the compiler instead of Go's
// version.
std::vector<LogField> settings_report(const ServerConfig& config, const StartFacts& facts);

}  // namespace holdfast::config
