// An Executor runs tasks one after the other, as soon as possible or at a given time.
//
// An object that belongs to an executor needs no locks, because all its methods are called there. Other threads call it
// with executor.post([object, message] { object->handle(message); }).
//
// Production uses os::ThreadExecutor (one thread with a queue) and the I/O threads in net/. In simulation, all
// executors of all members share one seeded scheduler in a single thread.
#pragma once

#include <cstdint>

#include "base/task.h"
#include "env/clock.h"

namespace holdfast::env {

using TimerId = uint64_t;  // 0 = none

class Executor {
 public:
  virtual ~Executor() = default;

  // Queues a task. Thread-safe. Tasks that one thread posts run in this order, and never inside the call. After the
  // executor has stopped, tasks are destroyed without being run.
  virtual void post(Task task) = 0;
  // Like post(), but if the executor is idle, it may run `task` and a few later tasks inside the call. That saves a
  // thread switch. The caller must hold no lock, and the executor's tasks must be short.
  virtual void dispatch(Task task) { post(std::move(task)); }
  // Runs `task` on `target`; by default it is target.post(task). An I/O thread that calls its own relay() instead
  // finishes handling its ready network input, and then calls target.dispatch(task). So one task can process all
  // requests that arrived together, without a thread switch if `target` is idle.
  virtual void relay(Executor& target, Task task) { target.post(std::move(task)); }

  // Runs `task` on this executor at `when` or later. Thread-safe. Returns an id for cancel(). If cancel() is called on
  // this executor, the task is certain not to run. If it is called on another thread, the task may have begun already.
  virtual TimerId post_at(Instant when, Task task) = 0;
  virtual void cancel(TimerId id) = 0;

  virtual const Clock& clock() const = 0;
  Instant now() const { return clock().now(); }
  TimerId post_after(Duration delay, Task task) { return post_at(now() + delay, std::move(task)); }
  // Schedules one run of a periodic job, about `interval` from now; the job must call this again for its next run. It
  // may run up to half an interval early or late, so that several jobs share a wake-up.
  TimerId post_periodic(Duration interval, Task task) {
    return post_at(aligned(now() + interval, interval), std::move(task));
  }
  // Returns the time near `when` at which this executor prefers to run work that repeats every `interval`.
  virtual Instant aligned(Instant when, Duration interval) const { return when; }

  // Offers the CPU to other threads; it doesn't run other tasks of this executor. Long background tasks should call it
  // every few microseconds.
  virtual void yield() {}
  // Thread-safe. True only if it is known that no task runs or is queued.
  virtual bool is_idle() { return false; }
  // Returns true when called from a task of this executor.
  virtual bool running_here() const = 0;
};

}  // namespace holdfast::env
