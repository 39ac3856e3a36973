// Limits the memory that connections make the process hold: input that isn't processed yet, and output that the peer
// hasn't read. There are limits for each connection, for each host, and for all together. MemoryShare accounts for one
// connection, and MemoryBudget for the total.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "base/mutex.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "limits/client_id.h"

namespace holdfast::limits {

struct MemoryLimits {
  // Enough for a hundred of the largest requests. It limits requests and unread answers separately; a single answer may
  // exceed it.
  size_t connection = 256 * 1024 * 1024;
  size_t host = 768 * 1024 * 1024;
  size_t total = 1024 * 1024 * 1024;
  // A connection that holds less isn't affected by the others.
  size_t always_allowed = 256 * 1024;
  // A connection with more unread output than this is closed if it accepts none for this long.
  size_t unread_allowed = 1024 * 1024;
  env::Duration unread_timeout = std::chrono::minutes(1);
};

// Shared by the connections of several ports. Thread-safe.
class MemoryBudget {
 public:
  // `ports` names them in the metrics: "client" or "peer".
  MemoryBudget(const MemoryLimits& limits, env::Metrics& metrics, const std::string& ports);

  const MemoryLimits& limits() const { return limits_; }
  int64_t held() const { return held_.load(std::memory_order_relaxed); }
  // Returns how many bytes less are held than at the highest point since the last call.
  int64_t take_released() {
    const int64_t now = held();
    return highest_.exchange(now, std::memory_order_relaxed) - now;
  }

 private:
  friend class MemoryShare;
  struct Host {
    std::atomic<int64_t> held{0};
    size_t connections = 0;
  };
  using Hosts = std::map<HostId, Host>;

  const MemoryLimits limits_;
  std::atomic<int64_t> held_{0};
  std::atomic<int64_t> highest_{0};  // since the last take_released()
  env::Gauge& held_metric_;
  env::Counter& closed_metric_;
  Mutex mutex_;  // guards hosts_, except for `held`
  Hosts hosts_ ABSL_GUARDED_BY(mutex_);
};

// One connection's share of the budget. Belongs to the connection's I/O thread.
class MemoryShare {
 public:
  MemoryShare(MemoryBudget* budget, HostId host);  // null: only the limit for a connection applies
  MemoryShare(const MemoryShare&) = delete;
  MemoryShare& operator=(const MemoryShare&) = delete;
  ~MemoryShare();

  void set(size_t bytes) {
    held_ = static_cast<int64_t>(bytes);
    if (held_ - reported_ >= kStep || reported_ - held_ >= kStep || (held_ == 0 && reported_ != 0)) report(held_);
  }
  bool is_large() const { return held_ > kStep && held_ > static_cast<int64_t>(limits().always_allowed); }
  // True if all connections together hold half of the total. They should then begin no further work whose result the
  // client may not read.
  bool scarce() const { return budget_ != nullptr && budget_->held() > static_cast<int64_t>(limits().total / 2); }
  // True if the total or the host's limit is exceeded and this connection isn't small.
  bool exhausted() const {
    if (!is_large() || budget_ == nullptr) return false;
    return budget_->held() > static_cast<int64_t>(limits().total) ||
           host_->second.held.load(std::memory_order_relaxed) > static_cast<int64_t>(limits().host);
  }
  const MemoryLimits& limits() const;
  void count_closed();

 private:
  // Smaller changes aren't reported, so that usual requests don't touch the shared counter.
  static constexpr int64_t kStep = 64 * 1024;

  void report(int64_t bytes);

  MemoryBudget* const budget_;
  MemoryBudget::Hosts::iterator host_;  // only with a budget
  int64_t held_ = 0;
  int64_t reported_ = 0;
};

}  // namespace holdfast::limits
