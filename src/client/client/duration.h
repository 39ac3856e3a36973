// BoundedDuration is the type of all timeouts and intervals in the client's interface.
#pragma once

#include <chrono>

namespace holdfast::client {

// Longer timeouts count as this one, so that a deadline can't overflow.
inline constexpr std::chrono::nanoseconds kTimeoutMax = std::chrono::years(30);

// Nanoseconds that any std::chrono::duration converts to without overflow: seconds::max() becomes kTimeoutMax.
struct BoundedDuration : std::chrono::nanoseconds {
  constexpr BoundedDuration() : std::chrono::nanoseconds(0) {}
  template <class Count, class Period>
  constexpr BoundedDuration(const std::chrono::duration<Count, Period>& time)
      : std::chrono::nanoseconds(bounded(time)) {}

 private:
  template <class Count, class Period>
  static constexpr std::chrono::nanoseconds bounded(std::chrono::duration<Count, Period> time) {
    const std::chrono::duration<double> roughly = time, limit = kTimeoutMax;
    if (roughly < limit && roughly > -limit) return std::chrono::duration_cast<std::chrono::nanoseconds>(time);
    return roughly.count() < 0 ? -kTimeoutMax : kTimeoutMax;
  }
};

}  // namespace holdfast::client
