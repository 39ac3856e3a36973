// eventually() waits for a condition that another thread or process makes true.
#pragma once

#include <poll.h>

#include <chrono>

namespace holdfast {

// Polls the condition until it is true. Returns false after two minutes, which is ample even on a busy machine.
template <class Condition>
bool eventually(Condition condition) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(2);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    ::poll(nullptr, 0, 1);
  }
  return true;
}

}  // namespace holdfast
