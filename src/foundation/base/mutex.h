// Mutex, MutexLock and CondVar wrap the standard library's classes, so that clang can check that each field with
// ABSL_GUARDED_BY is only used under its lock. tools/lint runs that check. absl::Mutex isn't used, because
// ThreadSanitizer doesn't understand Debian's build of it. WriterPriorityMutex, ReadLock and WriteLock implement a
// reader-writer lock.
#pragma once

#include <pthread.h>

#include <chrono>
#include <condition_variable>
#include <mutex>

#include "absl/base/thread_annotations.h"
#include "base/check.h"

namespace holdfast {

class ABSL_LOCKABLE Mutex {
 public:
  // Locks without blocking. After success, pass the mutex to MutexLock(mutex, std::adopt_lock), which unlocks it.
  bool try_lock() ABSL_EXCLUSIVE_TRYLOCK_FUNCTION(true) { return mutex_.try_lock(); }
  // Tells the compiler that the caller holds the lock, where it can't see that itself.
  void assume_held() const ABSL_ASSERT_EXCLUSIVE_LOCK() {}

 private:
  friend class MutexLock;
  std::mutex mutex_;
};

// Holds a lock until the end of its scope, or until unlock().
class ABSL_SCOPED_LOCKABLE MutexLock {
 public:
  explicit MutexLock(Mutex& mutex) ABSL_EXCLUSIVE_LOCK_FUNCTION(mutex) : lock_(mutex.mutex_) {}
  MutexLock(Mutex& mutex, std::adopt_lock_t) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex)
      : lock_(mutex.mutex_, std::adopt_lock) {}
  ~MutexLock() ABSL_UNLOCK_FUNCTION() {}  // NOLINT(modernize-use-equals-default)

  void unlock() ABSL_UNLOCK_FUNCTION() { lock_.unlock(); }
  void lock() ABSL_EXCLUSIVE_LOCK_FUNCTION() { lock_.lock(); }

 private:
  friend class CondVar;
  std::unique_lock<std::mutex> lock_;
};

// Like std::condition_variable. Spurious wakeups are possible, so check the condition in a loop.
class CondVar {
 public:
  void notify_one() { condition_.notify_one(); }
  void notify_all() { condition_.notify_all(); }
  void wait(MutexLock& lock) { condition_.wait(lock.lock_); }
  void wait_for(MutexLock& lock, std::chrono::nanoseconds time) { condition_.wait_for(lock.lock_, time); }
  // Waits until `condition()` is true, but at most for `time`. Returns its last result.
  template <class Condition>
  bool wait_for(MutexLock& lock, std::chrono::nanoseconds time, Condition condition) {
    return condition_.wait_for(lock.lock_, time, condition);
  }

 private:
  std::condition_variable condition_;
};

// A reader-writer lock that prefers writers: a waiting writer takes priority over new readers. std::shared_mutex
// doesn't guarantee this.
class ABSL_LOCKABLE WriterPriorityMutex {
 public:
  WriterPriorityMutex() {
    pthread_rwlockattr_t attributes;
    CHECK(pthread_rwlockattr_init(&attributes) == 0);
    CHECK(pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP) == 0);
    CHECK(pthread_rwlock_init(&lock_, &attributes) == 0);
    pthread_rwlockattr_destroy(&attributes);
  }
  ~WriterPriorityMutex() { pthread_rwlock_destroy(&lock_); }
  WriterPriorityMutex(const WriterPriorityMutex&) = delete;
  WriterPriorityMutex& operator=(const WriterPriorityMutex&) = delete;

 private:
  friend class ReadLock;
  friend class WriteLock;
  friend class TryWriteLock;
  pthread_rwlock_t lock_;
};

class ABSL_SCOPED_LOCKABLE ReadLock {
 public:
  explicit ReadLock(WriterPriorityMutex& mutex) ABSL_SHARED_LOCK_FUNCTION(mutex) : lock_(&mutex.lock_) {
    pthread_rwlock_rdlock(lock_);
  }
  ReadLock(const ReadLock&) = delete;
  ReadLock& operator=(const ReadLock&) = delete;
  ~ReadLock() ABSL_UNLOCK_FUNCTION() { pthread_rwlock_unlock(lock_); }

 private:
  pthread_rwlock_t* const lock_;
};

class ABSL_SCOPED_LOCKABLE WriteLock {
 public:
  explicit WriteLock(WriterPriorityMutex& mutex) ABSL_EXCLUSIVE_LOCK_FUNCTION(mutex) : lock_(&mutex.lock_) {
    pthread_rwlock_wrlock(lock_);
  }
  WriteLock(const WriteLock&) = delete;
  WriteLock& operator=(const WriteLock&) = delete;
  ~WriteLock() ABSL_UNLOCK_FUNCTION() { pthread_rwlock_unlock(lock_); }

 private:
  pthread_rwlock_t* const lock_;
};

// Takes the lock for writing only if it can do so without blocking. The compiler doesn't check its use.
class TryWriteLock {
 public:
  explicit TryWriteLock(WriterPriorityMutex& mutex)
      : lock_(pthread_rwlock_trywrlock(&mutex.lock_) == 0 ? &mutex.lock_ : nullptr) {}
  TryWriteLock(const TryWriteLock&) = delete;
  TryWriteLock& operator=(const TryWriteLock&) = delete;
  ~TryWriteLock() {
    if (lock_ != nullptr) pthread_rwlock_unlock(lock_);
  }
  explicit operator bool() const { return lock_ != nullptr; }

 private:
  pthread_rwlock_t* const lock_;
};

}  // namespace holdfast
