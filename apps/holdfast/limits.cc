#include "apps/holdfast/limits.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "api/quota.h"
#include "base/errors.h"
#include "base/text.h"
#include "env/optional_calls.h"
#include "fmt/format.h"
#include "net/listener.h"
#include "os/allocator.h"
#include "os/prometheus_metrics.h"
#include "os/resources.h"

// jemalloc reads its options here, and then from the variable MALLOC_CONF. Sampling of allocations is prepared, but off
// without --enable-pprof. Free pages go back to the system within three seconds instead of ten.
extern "C" {
#ifdef __x86_64__
[[gnu::used]] const char* malloc_conf = "prof:true,prof_active:false,dirty_decay_ms:3000";
#else  // Debian's build for arm64 can't sample, and would warn about these options
[[gnu::used]] const char* malloc_conf = "dirty_decay_ms:3000";
#endif
}

namespace holdfast::app {
namespace {

constexpr env::Duration kDescriptorsInterval = std::chrono::minutes(10);
constexpr env::Duration kClosedConnectionsInterval = std::chrono::seconds(5);
constexpr env::Duration kFreedMemoryInterval = std::chrono::milliseconds(400);
// More than a few of the largest requests. Returning pages takes about 0.1 ms a megabyte.
constexpr int64_t kFreedMemoryMin = 4 * 1024 * 1024;
// Up to this much is kept while large requests continue, because they would fault it in again.
constexpr int64_t kReusedMemoryMax = 32 * 1024 * 1024;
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

void adapt_to_sandbox() {
  constexpr uint64_t kSmallContainerBytes = 512 << 20;
  if (os::available_memory() < kSmallContainerBytes) os::release_pages_at_once();
  env::optional_calls();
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

void watch_descriptors(env::Executor& executor, Logger& log) {
  const os::ProcessUsage usage = os::read_process_usage();
  if (usage.open_descriptors >= usage.descriptors_max / 5 * 4)
    log.warn("80% of file descriptors are used", {{"used", usage.open_descriptors}, {"limit", usage.descriptors_max}});
  executor.post_after(kDescriptorsInterval, [&executor, &log] { watch_descriptors(executor, log); });
}

void return_freed_memory(env::Executor& executor, limits::MemoryBudget& clients, limits::MemoryBudget& peers,
                         bool has_kept) {
  const int64_t released = clients.take_released() + peers.take_released();
  const bool keeps = released > kFreedMemoryMin && released <= kReusedMemoryMax;
  if (!keeps && (has_kept || released > kReusedMemoryMax)) os::release_free_pages();
  os::release_old_free_pages();
  executor.post_periodic(kFreedMemoryInterval, [&, keeps] { return_freed_memory(executor, clients, peers, keeps); });
}

void report_closed_connections(env::Executor& executor, limits::MemoryBudget& budget, std::string_view flag,
                               Logger& log) {
  if (const uint64_t closed = budget.take_closed(); closed != 0)
    log.warn("closed connections because memory was short", {{"connections", closed}, {"flag", flag}});
  executor.post_periodic(kClosedConnectionsInterval,
                         [&, flag] { report_closed_connections(executor, budget, flag, log); });
}

}  // namespace holdfast::app
