#include "limits/limit_table.h"

#include <algorithm>
#include <iterator>

#include "fmt/format.h"

namespace holdfast::limits {

static_assert(std::size(kLimitTable) * sizeof(Limit) == sizeof(Limits), "each limit needs a row");

absl::Status check_flags(const Limits& flags) {
  for (const LimitRow& row : kLimitTable) {
    const uint64_t value = (flags.*row.limit).value;
    if (row.flag.ends_with("-memory") && value != 0 && value < 1 << 20)
      return absl::InvalidArgumentError(
          fmt::format("--{}={} is too small: it is in bytes, and at least 1048576", row.flag, value));
  }
  return absl::OkStatus();
}

Limits with_defaults(Limits limits, const Resources& resources) {
  // No machine reaches this value, and sums and small multiples of it can't overflow.
  constexpr uint64_t kValueMax = uint64_t{1} << 44;
  uint64_t& connections = limits.client_connections.value;
  const uint64_t memory = std::max(resources.memory_bytes, kMemoryBytesMin);
  // Buffers that hold at least one request each, and the program itself, take most of a small container.
  constexpr uint64_t kFixedBytes = 80 << 20;
  // An idle connection takes up to 40 KiB, with TLS, which no budget counts.
  constexpr uint64_t kMemoryPerConnection = 64 << 10;
  const uint64_t affordable = std::min((memory - kFixedBytes) / kMemoryPerConnection, resources.connections);
  connections = connections == 0 ? affordable : std::min(connections, resources.connections);

  Limits defaults;
  defaults.client_memory.value = std::min({memory / 4, (memory - kFixedBytes) / 3, defaults.client_memory.value});
  defaults.client_memory.value = std::max<uint64_t>(defaults.client_memory.value, 8 << 20);
  const uint64_t clients = defaults.client_memory.value;
  defaults.login_memory.value = clients / 4;
  defaults.peer_memory.value = std::min(2 * clients, defaults.peer_memory.value);
  for (Limit* limit : {&defaults.unfinished_requests, &defaults.compressed_response, &defaults.auth_memory})
    limit->value = std::min(limit->value, clients / 2);
  defaults.txn_copied_bytes.value = std::min(defaults.txn_copied_bytes.value, clients);
  // A member without keys uses this much under large writes. The index gets a third of the rest: it doubles while a
  // member installs a snapshot or deletes all keys, and writes in flight, fragmentation and the kernel need a margin.
  constexpr uint64_t kBusyBytes = 64 << 20;
  defaults.index_memory.value = (memory - kBusyBytes) / 3;
  defaults.client_connections.value = connections;
  defaults.peer_connections.value = connections / 8;
  // A leader with the same resources accepts those of four followers.
  defaults.lease_connections.value = std::clamp<uint64_t>(affordable / 32, 16, defaults.lease_connections.value);
  // An old and a new leader may send a snapshot at the same time, and a database can exceed its quota.
  if (resources.database_bytes != 0)
    defaults.received_snapshots.value = 2 * std::min(resources.database_bytes, kValueMax) + (256 << 20);
  for (const LimitRow& row : kLimitTable) {
    uint64_t& value = (limits.*row.limit).value;
    value = std::min(value != 0 ? value : (defaults.*row.limit).value, kValueMax);
  }
  // As durations, they must not overflow either.
  constexpr uint64_t kYearSeconds = uint64_t{365} * 24 * 3600;
  limits.snapshot_pause_seconds.value = std::min(limits.snapshot_pause_seconds.value, kYearSeconds);
  limits.compaction_delay_ms.value = std::min(limits.compaction_delay_ms.value, 1000 * kYearSeconds);
  return limits;
}

Limits with_metrics(Limits limits, env::Metrics& metrics, Rows rows) {
  for (const LimitRow& row : kLimitTable) {
    if (rows == Rows::of_proxy && !row.in_proxy) continue;
    Limit& limit = limits.*row.limit;
    const env::Labels labels = {{"flag", std::string(row.flag)}};
    metrics.gauge("holdfast_limit", "The value of each limit.", labels).set(static_cast<double>(limit.value));
    limit.actions = &metrics.counter("holdfast_limit_actions_total",
                                     "How often a limit has throttled, rejected or disconnected a client.", labels);
  }
  return limits;
}

std::string limits_markdown() {
  std::string table = "| Flag | Limit | At the limit |\n|---|---|---|\n";
  for (const LimitRow& row : kLimitTable)
    table += fmt::format("| `--{}`{} | {} | {} |\n", row.flag, row.in_proxy ? " †" : "", row.help, row.action);
  return table;
}

}  // namespace holdfast::limits
