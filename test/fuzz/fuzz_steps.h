// These functions run the event loop of a net::IoThread one iteration ("round") at a time, on the calling thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <string_view>

#include "net/io_thread.h"
#include "test/manual_executor.h"

namespace holdfast {

// Calls `step` on the thread, once in each round, until it returns false.
inline void run_steps(net::IoThread& thread, const std::function<bool()>& step) {
  std::function<void()> next = [&] { step() ? thread.post([&] { next(); }) : thread.stop(); };
  thread.post([&] { next(); });
  thread.run();
}

// The thread waits for its timers in real time. An overdue timer makes it look at `clock`.
inline void pass_time(net::IoThread& thread, ManualClock& clock, env::Duration time) {
  clock.advance(time);
  thread.post_at({}, [] {});
}

// Removes and returns the bytes to send in one round. "@@" and the byte after it are a round without bytes. If that
// byte is the digit N, 4^N times 100 ms pass.
inline std::string_view take_script_piece(std::string_view& script, size_t bytes_max, net::IoThread& thread,
                                          ManualClock& clock) {
  if (script.size() >= 3 && script.starts_with("@@")) {
    if (script[2] >= '0' && script[2] <= '9')
      pass_time(thread, clock, std::chrono::milliseconds(100 << 2 * (script[2] - '0')));
    script.remove_prefix(3);
    return "";
  }
  const std::string_view piece = script.substr(0, std::min(bytes_max, script.find("@@", 1)));
  script.remove_prefix(piece.size());
  return piece;
}

}  // namespace holdfast
