// Builds the startup log line that lists the server's version and settings. It uses etcd's field names, because
// operators and etcd's tests search for them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "config/build_info.h"
#include "config/config.h"
#include "membership/version.h"

namespace holdfast::config {

using membership::kEtcdVersion;

// Settings that are only known at startup.
struct StartupInfo {
  bool member_initialized = false;  // it has a WAL from an earlier run; the next two are empty then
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
std::vector<LogField> settings_report(const ServerConfig& config, const StartupInfo& facts);

}  // namespace holdfast::config
