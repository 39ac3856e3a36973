// Implements env::Executor with one thread that runs queued tasks and timers.
//
// post() appends to a vector under a mutex. The thread swaps that vector for an empty one and runs the tasks without
// the lock. post() wakes the thread only if it sleeps, so posting to a busy executor costs no system call. After each
// batch of tasks the thread runs the timers that are due, ordered by time, then by id. Timers that are set while due
// timers run wait for the next round, so neither tasks nor timers can starve the other.
//
// While the thread sleeps, dispatch() runs the tasks on the caller's thread instead. Tasks never overlap.
//
// The queue has no limit, because an executor can't reject a task. Callers that post for clients must limit the number
// of requests in progress (wait table, in-flight windows, stream buffers).
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <thread>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/mutex.h"
#include "env/executor.h"

namespace holdfast::os {

class ThreadExecutor final : public env::Executor {
 public:
  // Starts the thread. ps and debuggers show `name` (the kernel keeps 15 bytes). `clock` must outlive the executor.
  ThreadExecutor(std::string name, const env::Clock& clock);
  ~ThreadExecutor() override;  // stop()

  ThreadExecutor(const ThreadExecutor&) = delete;
  ThreadExecutor& operator=(const ThreadExecutor&) = delete;

  // Finishes the running task, destroys all other tasks, and joins the thread. Tasks that are
  // posted later are dropped. May be called again, but not by a task of this executor, and not by two threads at once.
  void stop();

  void post(Task task) override;
  void dispatch(Task task) override;
  env::TimerId post_at(env::Instant when, Task task) override;
  void cancel(env::TimerId id) override;
  const env::Clock& clock() const override { return clock_; }
  env::Instant aligned(env::Instant when, env::Duration interval) const override;
  void yield() override;
  bool is_idle() override;
  bool running_here() const override;
  // CPU time that the thread has used. Any thread, but not after stop().
  env::Duration cpu_time();

 private:
  struct Deadline {
    env::Instant when;
    env::TimerId id;
    // std::*_heap keeps the greatest element in front, so the earliest deadline must compare as the greatest.
    bool operator<(const Deadline& other) const { return when != other.when ? when > other.when : id > other.id; }
  };

  void run();
  bool wait_for_work(MutexLock& lock, std::vector<Task>& batch) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void run_batch(std::vector<Task>& batch);
  void run_due_timers();
  void forget_cancelled_deadlines() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void destroy_leftovers();

  const env::Clock& clock_;
  const std::string name_;
  const env::Instant origin_ = clock_.now();  // of aligned(); members on one machine must not tick together

  env::Instant next_yield_;  // used by tasks

  Mutex mutex_;
  CondVar wake_;
  bool asleep_ ABSL_GUARDED_BY(mutex_) = false;
  bool dispatching_ ABSL_GUARDED_BY(mutex_) = false;  // another thread runs the tasks
  std::vector<Task> dispatched_;                      // the batch of that thread
  std::atomic<bool> stopping_{false};                 // written under mutex_; read without it between tasks
  std::vector<Task> queue_ ABSL_GUARDED_BY(mutex_);
  std::vector<Deadline> deadlines_ ABSL_GUARDED_BY(mutex_);                 // a heap; may contain cancelled ids
  absl::flat_hash_map<env::TimerId, Task> timers_ ABSL_GUARDED_BY(mutex_);  // neither started nor cancelled
  env::TimerId last_timer_ ABSL_GUARDED_BY(mutex_) = 0;

  std::thread thread_;
};

}  // namespace holdfast::os
