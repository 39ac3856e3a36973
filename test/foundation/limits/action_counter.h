// ActionCounter counts how often a limit has acted. Thread-safe.
#pragma once

#include <atomic>

#include "env/metrics.h"

namespace holdfast::limits {

struct ActionCounter final : env::Counter {
  void add(double n) override { count += static_cast<int>(n); }
  std::atomic<int> count = 0;
};

}  // namespace holdfast::limits
