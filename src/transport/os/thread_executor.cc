#include "os/thread_executor.h"

#include <pthread.h>

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace holdfast::os {

namespace {

thread_local const ThreadExecutor* current_executor = nullptr;

// A batch vector that grew beyond this capacity is freed after use.
constexpr size_t kKeepCapacity = 16 * 1024;

// dispatch() leaves further batches to the executor's own thread, so that the caller can continue with its own work.
constexpr int kDispatchedBatchesMax = 4;

// Cancelled deadlines are removed from the heap when it has at least this many entries and half of them are cancelled.
constexpr size_t kSweepDeadlines = 64;

}  // namespace

ThreadExecutor::ThreadExecutor(std::string name, const env::Clock& clock) : clock_(clock), name_(std::move(name)) {
  thread_ = std::thread([this] { run(); });
}

ThreadExecutor::~ThreadExecutor() { stop(); }

void ThreadExecutor::stop() {
  CHECK(!running_here(), "executor {} stopped by its own task", name_);
  {
    MutexLock lock(mutex_);
    stopping_.store(true, std::memory_order_relaxed);
  }
  wake_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void ThreadExecutor::post(Task task) {
  bool wake;
  {
    MutexLock lock(mutex_);
    if (stopping_.load(std::memory_order_relaxed)) return;  // `task` is destroyed after the lock is released
    queue_.push_back(std::move(task));
    wake = !dispatching_ && std::exchange(asleep_, false);
  }
  if (wake) wake_.notify_one();
}

void ThreadExecutor::dispatch(Task task) {
  MutexLock lock(mutex_);
  if (stopping_.load(std::memory_order_relaxed)) return;
  queue_.push_back(std::move(task));
  if (!asleep_ || dispatching_) return;
  dispatching_ = true;
  const ThreadExecutor* const caller = std::exchange(current_executor, this);
  for (int i = 0; i < kDispatchedBatchesMax && !queue_.empty(); ++i) {
    queue_.swap(dispatched_);
    lock.unlock();
    run_batch(dispatched_);
    lock.lock();
  }
  current_executor = caller;
  dispatching_ = false;
  if (!queue_.empty()) asleep_ = false;
  if (!asleep_) wake_.notify_one();
}

env::TimerId ThreadExecutor::post_at(env::Instant when, Task task) {
  bool wake;
  env::TimerId id;
  {
    MutexLock lock(mutex_);
    id = ++last_timer_;
    if (stopping_.load(std::memory_order_relaxed)) return id;
    timers_.emplace(id, std::move(task));
    deadlines_.push_back({when, id});
    std::push_heap(deadlines_.begin(), deadlines_.end());
    wake = asleep_ && deadlines_.front().id == id;
    if (wake) asleep_ = false;
  }
  if (wake) wake_.notify_one();
  return id;
}

void ThreadExecutor::cancel(env::TimerId id) {
  Task dropped;
  MutexLock lock(mutex_);
  const auto it = timers_.find(id);
  if (it == timers_.end()) return;
  std::swap(dropped, it->second);
  timers_.erase(it);
  forget_cancelled_deadlines();
}

void ThreadExecutor::forget_cancelled_deadlines() {
  if (deadlines_.size() < kSweepDeadlines || deadlines_.size() < 2 * timers_.size()) return;
  std::erase_if(deadlines_, [this](const Deadline& d) {
    mutex_.assume_held();
    return !timers_.contains(d.id);
  });
  std::make_heap(deadlines_.begin(), deadlines_.end());
}

env::Instant ThreadExecutor::aligned(env::Instant when, env::Duration interval) const {
  // Rare work gains nothing.
  if (interval <= env::Duration::zero() || interval > std::chrono::seconds(5)) return when;
  return origin_ + (when - origin_ + interval / 2) / interval * interval;
}

// Linux often lets a woken thread wait for the end of the running one's time slice, which takes milliseconds. On a busy
// machine, the task gives away at most half of its time.
void ThreadExecutor::yield() {
  constexpr env::Duration kInterval = std::chrono::microseconds(100);
  const env::Instant began = clock_.now();
  if (began < next_yield_) return;
  std::this_thread::yield();
  const env::Instant now = clock_.now();
  next_yield_ = now + std::max(kInterval, now - began);
}

bool ThreadExecutor::is_idle() {
  MutexLock lock(mutex_);
  return asleep_ && !dispatching_;
}

bool ThreadExecutor::running_here() const { return current_executor == this; }

void ThreadExecutor::run() {
  current_executor = this;
  pthread_setname_np(pthread_self(), name_.substr(0, 15).c_str());
  std::vector<Task> batch;
  for (;;) {
    {
      MutexLock lock(mutex_);
      if (!wait_for_work(lock, batch)) break;
    }
    run_batch(batch);
    run_due_timers();
  }
  destroy_leftovers();
}

// Returns false when stopping. Otherwise `batch` holds the queued tasks, or is empty if a timer may be due.
bool ThreadExecutor::wait_for_work(MutexLock& lock, std::vector<Task>& batch) {
  for (;;) {
    if (stopping_.load(std::memory_order_relaxed)) return false;
    if (!queue_.empty()) {
      queue_.swap(batch);
      return true;
    }
    if (deadlines_.empty()) {
      asleep_ = true;
      wake_.wait(lock);
    } else {
      const env::Duration left = deadlines_.front().when - clock_.now();
      if (left <= env::Duration::zero()) return true;
      asleep_ = true;
      wake_.wait_for(lock, left);
    }
    asleep_ = false;
    while (dispatching_) wake_.wait(lock);
  }
}

void ThreadExecutor::run_batch(std::vector<Task>& batch) {
  for (Task& task : batch) {
    if (stopping_.load(std::memory_order_relaxed)) break;
    task();
    task = Task();
  }
  if (batch.capacity() > kKeepCapacity) {
    std::vector<Task>().swap(batch);
  } else {
    batch.clear();
  }
}

void ThreadExecutor::run_due_timers() {
  env::TimerId newest = 0;
  env::Instant now;
  for (;;) {
    Task task;
    {
      MutexLock lock(mutex_);
      if (deadlines_.empty()) return;
      if (newest == 0) {
        now = clock_.now();
        newest = last_timer_;
      }
      const Deadline next = deadlines_.front();
      // Timers set during this round wait for the next one.
      if (next.when > now || next.id > newest) return;
      std::pop_heap(deadlines_.begin(), deadlines_.end());
      deadlines_.pop_back();
      const auto it = timers_.find(next.id);
      if (it == timers_.end()) continue;  // cancelled
      task = std::move(it->second);
      timers_.erase(it);
    }
    if (stopping_.load(std::memory_order_relaxed)) return;
    task();
  }
}

// Destroying a task may call post() or cancel(). post() drops tasks by now.
void ThreadExecutor::destroy_leftovers() {
  std::vector<Task> queue;
  absl::flat_hash_map<env::TimerId, Task> timers;
  {
    MutexLock lock(mutex_);
    queue.swap(queue_);
    timers.swap(timers_);
    deadlines_.clear();
  }
}

env::Duration ThreadExecutor::cpu_time() {
  clockid_t clock{};
  timespec used{};
  if (pthread_getcpuclockid(thread_.native_handle(), &clock) != 0 || clock_gettime(clock, &used) != 0) return {};
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

}  // namespace holdfast::os
