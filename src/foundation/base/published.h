// Published holds a shared pointer that one thread replaces while others read it. Thread-safe.
//
// It stands in for std::atomic<std::shared_ptr>, whose load() releases its lock with relaxed order in libstdc++.
// That is a data race with the next store().
#pragma once

#include <memory>
#include <utility>

#include "base/mutex.h"

namespace holdfast {

template <class T>
class Published {
 public:
  // The result is shared with the other readers. Null before the first store().
  std::shared_ptr<T> load() const {
    MutexLock lock(mutex_);
    return value_;
  }
  // Replaces the value. The old value lives until its last reader drops it; if it has no readers, it is destroyed in
  // this call, after the lock is released.
  void store(std::shared_ptr<T> value) {
    MutexLock lock(mutex_);
    value_.swap(value);
  }

 private:
  mutable Mutex mutex_;
  std::shared_ptr<T> value_ ABSL_GUARDED_BY(mutex_);  // shared with the readers
};

}  // namespace holdfast
