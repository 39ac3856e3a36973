// TurnDeadline limits the length of a turn: the time slice for which work may run on an event loop before it must
// yield. All layers, from the socket to the call, check the same deadline, so they share one time slice. Not
// thread-safe.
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
  // Does nothing if this turn's timer is already running.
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
