// A call to a hung mount never returns, and can't be interrupted. So `holdfast check` watches itself from a thread.
#pragma once

#include <chrono>
#include <functional>
#include <thread>

namespace holdfast::os {

// Starts a thread that calls `on_hang` once the rest of the process has used no CPU time for `patience`.
std::jthread watch_for_hang(std::chrono::milliseconds patience, std::function<void()> on_hang);

}  // namespace holdfast::os
