// WindowedMinimum tracks the minimum of recently measured durations. For a round trip, that is the part that doesn't
// depend on the load. Not thread-safe.
#pragma once

#include <optional>

#include "env/clock.h"

namespace holdfast::consensus {

class WindowedMinimum {
 public:
  // Records the duration from `began` to `ended`. It replaces the minimum unless it is longer and the minimum is less
  // than kLifetime old.
  void add(env::Instant began, env::Instant ended) {
    if (value_ && ended - began > *value_ && ended < expires_) return;
    value_ = ended - began;
    expires_ = ended + kLifetime;
  }
  // Nothing before the first add().
  std::optional<env::Duration> value() const { return value_; }

 private:
  static constexpr env::Duration kLifetime = std::chrono::seconds(5);
  std::optional<env::Duration> value_;
  env::Instant expires_;
};

}  // namespace holdfast::consensus
