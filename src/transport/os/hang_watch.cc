#include "os/hang_watch.h"

#include <ctime>
#include <utility>

#include "base/mutex.h"

namespace holdfast::os {

namespace {

std::chrono::nanoseconds cpu_time(clockid_t clock) {
  timespec time{};
  clock_gettime(clock, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

}  // namespace

std::jthread watch_for_hang(std::chrono::milliseconds patience, std::function<void()> on_hang) {
  return std::jthread([patience, on_hang = std::move(on_hang)](const std::stop_token& stop) {
    constexpr int kSamples = 10;
    constexpr std::chrono::microseconds kNoise(20);
    Mutex mutex;
    CondVar stopped;
    const std::stop_callback wake(stop, [&] {
      const MutexLock lock(mutex);
      stopped.notify_all();
    });
    MutexLock lock(mutex);
    std::chrono::nanoseconds before{};
    for (int idle = 0; idle < kSamples;) {
      if (stopped.wait_for(lock, patience / kSamples, [&] { return stop.stop_requested(); })) return;
      const std::chrono::nanoseconds used = cpu_time(CLOCK_PROCESS_CPUTIME_ID) - cpu_time(CLOCK_THREAD_CPUTIME_ID);
      idle = used - std::exchange(before, used) < kNoise ? idle + 1 : 0;
    }
    on_hang();
  });
}

}  // namespace holdfast::os
