// Backoff computes the delays between retries: exponential up to a maximum, with jitter (docs/decisions/0127). Not
// thread-safe.
#pragma once

#include <algorithm>

#include "base/random.h"
#include "env/clock.h"

namespace holdfast::env {

// Shortens `delay` by up to a quarter, so that processes that failed together don't retry together. The nanoseconds of
// `now` are the seed, which keeps simulations reproducible.
inline Duration jittered(Duration delay, Instant now) {
  return delay - Duration(Random(static_cast<uint64_t>(now.nanoseconds)).between(0, delay.count() / 4));
}

class Backoff {
 public:
  constexpr Backoff(Duration first, Duration max) : first_(first), max_(max) {}

  // Records a failure, and returns the delay before the next attempt: `first`, doubled for each earlier failure, limited
  // to `max`, and then jittered.
  Duration next(Instant now) {
    last_ = std::min(std::max(2 * last_, first_), max_);
    return jittered(last_, now);
  }
  // Records a success.
  void reset() { last_ = {}; }

 private:
  Duration first_, max_, last_{};
};

}  // namespace holdfast::env
