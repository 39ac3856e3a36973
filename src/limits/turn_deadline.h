// A TurnDeadline tells work on an event loop when it must let other work run. All layers that take part in a turn, from
// the socket to the call, ask the same deadline, so their times don't add up. Not thread-safe.
#pragma once

#include <chrono>

#include "env/clock.h"

namespace holdfast::limits {

class TurnDeadline {
 public:
  static constexpr env::Duration kTurnTime = std::chrono::milliseconds(1);

  // `clock` must outlive the deadline.
  explicit TurnDeadline(const env::Clock& clock) : clock_(clock) {}

  // Begins the next turn. Its time counts from the first start() or has_passed(), so most turns don't read the clock.
  void reset() { end_ = {}; }
  // Does nothing if the time of this turn counts already.
  void start() {
    if (end_ == env::Instant()) end_ = clock_.now() + kTurnTime;
  }
  // Returns true if the turn is over. The caller must then continue in a later one.
  bool has_passed() {
    if (end_ != env::Instant()) return clock_.now() >= end_;
    start();
    return false;
  }

 private:
  const env::Clock& clock_;
  env::Instant end_{};
};

}  // namespace holdfast::limits
