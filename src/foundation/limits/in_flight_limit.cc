#include "limits/in_flight_limit.h"

#include <utility>

#include "base/check.h"

namespace holdfast::limits {

bool InFlightLimit::try_start(size_t weight) {
  const MutexLock lock(mutex_);
  if (!waiting_.empty() || in_flight_ >= limit_.value) return false;
  in_flight_ += weight;
  return true;
}

bool InFlightLimit::start_later(size_t weight, size_t bytes, Task start) {
  limit_.count_action();
  {
    const MutexLock lock(mutex_);
    if (waiting_bytes_ >= waiting_bytes_max_) return false;
    waiting_bytes_ += bytes;
    waiting_.push_back({weight, bytes, std::move(start)});
  }
  start_waiting();
  return true;
}

void InFlightLimit::finish(size_t weight) {
  {
    const MutexLock lock(mutex_);
    CHECK(weight <= in_flight_);
    in_flight_ -= weight;
  }
  start_waiting();
}

void InFlightLimit::start_waiting() {
  MutexLock lock(mutex_);
  while (!waiting_.empty() && in_flight_ < limit_.value) {
    Waiting next = std::move(waiting_.front());
    waiting_.pop_front();
    waiting_bytes_ -= next.bytes;
    CHECK(!waiting_.empty() || waiting_bytes_ == 0);
    in_flight_ += next.weight;
    lock.unlock();
    std::exchange(next.start, {})();
    lock.lock();
  }
}

}  // namespace holdfast::limits
