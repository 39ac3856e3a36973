// Defines the clock interface, and types for durations and points in time. All are nanoseconds. Only os/ and sim/ read
// the real or the simulated time.
#pragma once

#include <chrono>
#include <cstdint>

namespace holdfast::env {

using Duration = std::chrono::nanoseconds;

inline double in_seconds(Duration duration) { return std::chrono::duration<double>(duration).count(); }

// A point in time on the monotonic clock. Its zero is arbitrary and differs between processes.
struct Instant {
  int64_t nanoseconds = 0;

  auto operator<=>(const Instant&) const = default;
  Instant operator+(Duration d) const { return {nanoseconds + d.count()}; }
  Instant operator-(Duration d) const { return {nanoseconds - d.count()}; }
  Duration operator-(Instant other) const { return Duration(nanoseconds - other.nanoseconds); }
};

// Thread-safe.
class Clock {
 public:
  virtual ~Clock() = default;
  virtual Instant now() const = 0;               // monotonic
  virtual int64_t unix_nanoseconds() const = 0;  // wall clock; may jump
};

}  // namespace holdfast::env
