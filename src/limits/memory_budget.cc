#include "limits/memory_budget.h"

#include <utility>

namespace holdfast::limits {
MemoryBudget::MemoryBudget(const MemoryLimits& limits, env::Metrics& metrics, const std::string& ports)
    : limits_(limits),
      held_metric_(metrics.gauge("holdfast_connections_memory_bytes",
                                 "Memory that connections make the process hold: unprocessed input and unread output.",
                                 {{"port", ports}})),
      closed_metric_(metrics.counter("holdfast_connections_closed_for_memory_total",
                                     "Number of connections that were closed because of a memory limit.",
                                     {{"port", ports}})) {
  const auto publish_limit = [&](const char* scope, size_t bytes) {
    metrics
        .gauge("holdfast_connections_memory_limit_bytes",
               "Limit for the memory of one connection, of one host, and of all together.",
               {{"port", ports}, {"scope", scope}})
        .set(static_cast<double>(bytes));
  };
  publish_limit("connection", limits.connection);
  publish_limit("host", limits.host);
  publish_limit("all", limits.total);
}

MemoryShare::MemoryShare(MemoryBudget* budget, HostId host) : budget_(budget) {
  if (budget_ == nullptr) return;
  MutexLock lock(budget_->mutex_);
  host_ = budget_->hosts_.try_emplace(host).first;
  ++host_->second.connections;
}

MemoryShare::~MemoryShare() {
  if (budget_ == nullptr) return;
  report(0);
  MutexLock lock(budget_->mutex_);
  if (--host_->second.connections == 0) budget_->hosts_.erase(host_);
}

const MemoryLimits& MemoryShare::limits() const {
  static const MemoryLimits defaults;
  return budget_ != nullptr ? budget_->limits() : defaults;
}

void MemoryShare::count_closed() {
  if (budget_ != nullptr) budget_->closed_metric_.increment();
}

void MemoryShare::report(int64_t bytes) {
  const int64_t growth = bytes - std::exchange(reported_, bytes);
  if (budget_ == nullptr || growth == 0) return;
  host_->second.held.fetch_add(growth, std::memory_order_relaxed);
  const int64_t held = budget_->held_.fetch_add(growth, std::memory_order_relaxed) + growth;
  // Two threads may overwrite each other's value here. Both are close to the highest one.
  if (held > budget_->highest_.load(std::memory_order_relaxed))
    budget_->highest_.store(held, std::memory_order_relaxed);
  budget_->held_metric_.add(static_cast<double>(growth));
}

}  // namespace holdfast::limits
