// ApplyLag decides whether apply is so far behind that new requests must be refused (PUT-02). etcd only counts the
// entries, but at high rates its limit is only a few milliseconds of work. Here the lag must also persist for a grace
// period, unless it is many times the limit. Thread-safe.
#pragma once

#include <cstdint>

#include "base/mutex.h"
#include "base/types.h"
#include "env/clock.h"

namespace holdfast::consensus {

class ApplyLag {
 public:
  // Returns true if more than `entries_max` committed entries wait to be applied, and either one of them has waited for
  // kLagGracePeriod, or their number exceeds kHugeFactor x `entries_max`. Waiting is measured across calls.
  bool is_overload(Index committed, Index applied, uint64_t entries_max, env::Instant now) {
    if (committed <= applied + entries_max) return false;
    MutexLock lock(mutex_);
    if (applied >= probe_) {
      probe_ = committed;
      probed_at_ = now;
    }
    return now - probed_at_ >= kLagGracePeriod || committed > applied + kHugeFactor * entries_max;
  }

 private:
  static constexpr env::Duration kLagGracePeriod = std::chrono::seconds(1);
  static constexpr uint64_t kHugeFactor = 40;

  Mutex mutex_;
  Index probe_ ABSL_GUARDED_BY(mutex_);  // was committed at `probed_at_`
  env::Instant probed_at_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::consensus
