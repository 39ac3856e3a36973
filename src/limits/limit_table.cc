#include "limits/limit_table.h"

#include <algorithm>
#include <iterator>

#include "fmt/format.h"

namespace holdfast::limits {

static_assert(std::size(kLimitTable) * sizeof(Limit) == sizeof(Limits), "each limit needs a row");

Limits with_defaults(Limits limits, const Resources& resources) {
  Limits defaults;
  defaults.client_memory.value =
      std::clamp<uint64_t>(resources.memory_bytes / 4, 64 << 20, defaults.client_memory.value);
  defaults.peer_memory.value = std::clamp<uint64_t>(resources.memory_bytes / 2, 256 << 20, defaults.peer_memory.value);
  defaults.client_connections.value = resources.connections;
  // A leader with the same resources accepts those of four followers.
  defaults.lease_connections.value =
      std::clamp<uint64_t>(resources.connections / 32, 16, defaults.lease_connections.value);
  for (const LimitRow& row : kLimitTable)
    if ((limits.*row.limit).value == 0) limits.*row.limit = defaults.*row.limit;
  limits.client_connections.value = std::min(limits.client_connections.value, resources.connections);
  // No machine reaches this value, and sums and small multiples of it can't overflow.
  constexpr uint64_t kValueMax = uint64_t{1} << 44;
  for (const LimitRow& row : kLimitTable) (limits.*row.limit).value = std::min((limits.*row.limit).value, kValueMax);
  return limits;
}

Limits with_metrics(Limits limits, env::Metrics& metrics) {
  for (const LimitRow& row : kLimitTable) {
    Limit& limit = limits.*row.limit;
    const env::Labels labels = {{"flag", std::string(row.flag)}};
    metrics.gauge("holdfast_limit", "The value of each limit.", labels).set(static_cast<double>(limit.value));
    limit.actions = &metrics.counter("holdfast_limit_actions_total",
                                     "How often a limit has slowed a client down, refused it or closed it.", labels);
  }
  return limits;
}

std::string limits_markdown() {
  std::string table = "| flag | limit | at the limit |\n|---|---|---|\n";
  for (const LimitRow& row : kLimitTable)
    table += fmt::format("| `--{}` | {} | {} |\n", row.flag, row.help, row.action);
  return table;
}

}  // namespace holdfast::limits
