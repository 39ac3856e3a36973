#include "settings/resource_limits.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "api/quota.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "net/listener.h"
#include "os/prometheus_metrics.h"
#include "os/resources.h"

namespace holdfast::settings {
namespace {

constexpr size_t kDefaultIoThreadsMax = 8;
constexpr std::string_view kQuotaName = "v3-applier";

// Returns the number of descriptors that connections can't have. etcd's reserve suffices for the default I/O threads.
size_t reserved_descriptors(size_t io_threads) {
  constexpr size_t kPerThread = 4;
  return net::kReservedFiles + kPerThread * (std::max(io_threads, kDefaultIoThreadsMax) - kDefaultIoThreadsMax);
}

absl::Status check_descriptor_limit(size_t io_threads) {
  const uint64_t limit = os::descriptor_limit();
  const size_t reserved = reserved_descriptors(io_threads);
  if (limit > reserved) return absl::OkStatus();
  return make_status(absl::StatusCode::kFailedPrecondition,
                     fmt::format("file descriptor limit of etcd process is too low; please set higher (limit {}, more "
                                 "than {} are needed)",
                                 limit, reserved));
}

// Returns 0 if there is no quota.
uint64_t quota_bytes(const config::ServerConfig& config) {
  return config.quota_backend_bytes < 0 ? 0 : api::Quota(config.quota_backend_bytes).limit_bytes();
}

}  // namespace

void report_quota(Logger& log, int64_t configured_bytes) {
  const int64_t limit = api::Quota(configured_bytes).limit_bytes();
  if (configured_bytes < 0) {
    log.info("disabled backend quota", {{"quota-name", kQuotaName}, {"quota-size-bytes", configured_bytes}});
    return;
  }
  log.info(configured_bytes == 0 ? "enabled backend quota with default value" : "enabled backend quota",
           {{"quota-name", kQuotaName}, {"quota-size-bytes", limit}, {"quota-size", human_bytes(limit)}});
}

size_t io_threads(const config::ServerConfig& config, size_t cpus, uint64_t memory_bytes) {
  constexpr uint64_t kMemoryPerThread = 128 << 20;  // each has caches of its own, and a reader thread
  if (config.io_threads != 0) return config.io_threads;
  return std::clamp<size_t>(std::min<uint64_t>(cpus / 2, memory_bytes / kMemoryPerThread), 1, kDefaultIoThreadsMax);
}

absl::Status check_resources(const config::ServerConfig& config) {
  RETURN_IF_ERROR(check_descriptor_limit(config.io_threads));
  // The file also has page headers and free pages, which the quota doesn't count.
  const uint64_t quota = config.quota_backend_bytes < 0 ? api::kQuotaBytesDefault : quota_bytes(config);
  const uint64_t needed = quota + quota / 4;
  if (const auto map_bytes = backend::map_bytes_limit(); map_bytes && *map_bytes < needed)
    return failed_precondition(fmt::format(
        "the address space limit (ulimit -v, LimitAS) is too low for a backend quota of {} MiB; raise it to {} MiB, or "
        "lower --quota-backend-bytes",
        quota >> 20, (backend::address_space_for(needed) >> 20)));
  if (const uint64_t memory = os::available_memory(); memory < limits::kMemoryBytesMin)
    return failed_precondition(
        fmt::format("the memory limit of {} MiB is too low; a member needs at least {} MiB. Raise the container's "
                    "limit, or MemoryMax and MemoryHigh in the systemd unit",
                    memory >> 20, (limits::kMemoryBytesMin >> 20) + 1));
  return absl::OkStatus();
}

backend::LmdbOptions database_options(const config::ServerConfig& config) {
  constexpr uint64_t kQuotaBytesMax = uint64_t{1} << 40;
  backend::LmdbOptions options{.preloaded_bytes = os::available_memory() / 4 * 3};
  const uint64_t quota_mebibytes = std::min(quota_bytes(config), kQuotaBytesMax) >> 20;
  options.map_bytes = std::max(options.map_bytes, 4 * quota_mebibytes << 20);
  return options;
}

limits::Limits effective_limits(const config::ServerConfig& config) {
  const size_t reserved = reserved_descriptors(config.io_threads);
  const size_t available = std::max<size_t>(os::descriptor_limit(), reserved) - reserved;
  return limits::with_defaults(
      config.limits,
      {.memory_bytes = os::available_memory(), .connections = available, .database_bytes = quota_bytes(config)});
}

absl::Status lock_memory() {
  rlimit limit{};
  if (getrlimit(RLIMIT_MEMLOCK, &limit) == 0) {
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_MEMLOCK, &limit);
  }
  // Below the limit it would succeed now, and fail in the middle of an allocation later.
  const bool limited = limit.rlim_max != RLIM_INFINITY && geteuid() != 0;
  if (!limited && mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0) return absl::OkStatus();
  return failed_precondition(
      fmt::format("--memory-mlock: cannot lock memory ({}); allow it with \"ulimit -l unlimited\", or with "
                  "LimitMEMLOCK=infinity in the systemd unit",
                  limited ? "the limit is " + std::to_string(limit.rlim_max) + " bytes" : strerror(errno)));
}

}  // namespace holdfast::settings
