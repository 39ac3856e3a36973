#include "apps/holdfast/process_resources.h"

#include "env/optional_calls.h"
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

}  // namespace

void adapt_to_sandbox() {
  constexpr uint64_t kSmallContainerBytes = 512 << 20;
  if (os::available_memory() < kSmallContainerBytes) os::release_pages_at_once();
  env::optional_calls();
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
