// SimProcess simulates a process with its clock, executors and random source. It runs one member until die(), kill() or
// destruction terminates it. SimClock is a clock that may drift and jump. Each SimExecutor keeps its tasks in a
// TaskQueue, ordered by the time at which they are ready.
//
//   SimProcess process(scheduler, clock, options);      // the clock belongs to the machine and outlives the process
//   env::Executor& raft = process.add_executor("raft");
//
// Execution. Tasks of different executors run in an order that the seed decides. Each executor runs its tasks one at a
// time, in order, and each task takes some virtual time. Time spent on the disk (set_busy_time) is added: what the task
// posts or sends afterwards happens later, and the executor stays busy until then. With inline_dispatch, dispatch()
// runs the tasks of an idle executor inside the caller's task, as os::ThreadExecutor does.
//
// Death. kill() destroys all queued tasks, and nothing of the process runs afterwards. Objects that use its executors
// must be destroyed after that. die() throws ProcessDied to leave the current task, and then has the same effect.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/random.h"
#include "base/task.h"
#include "env/clock.h"
#include "env/executor.h"
#include "env/process.h"
#include "sim/scheduler.h"

namespace holdfast::sim {

// Queue of tasks ordered by ready time; tasks with the same time keep their order of insertion. It is optimized for few
// tasks that are mostly inserted at the end. It keeps its memory, so it doesn't allocate in steady state.
class TaskQueue {
 public:
  bool empty() const { return taken_ == tasks_.size(); }
  size_t size() const { return tasks_.size() - taken_; }
  // Ready time of the first task. The queue must not be empty.
  int64_t first_ready() const { return tasks_[taken_].ready; }

  void insert(int64_t ready, Task task) {
    auto place = tasks_.end();
    while (place != first() && std::prev(place)->ready > ready) --place;
    tasks_.insert(place, Queued{ready, std::move(task)});
  }
  // Removes and returns the first task. The queue must not be empty.
  Task take() {
    Task task = std::move(tasks_[taken_].task);
    ++taken_;
    if (empty()) {
      tasks_.clear();
      taken_ = 0;
    } else if (taken_ > kTakenMax && taken_ > size()) {
      tasks_.erase(tasks_.begin(), first());
      taken_ = 0;
    }
    return task;
  }

 private:
  // Number of taken slots at the front that are tolerated before the rest is moved.
  static constexpr size_t kTakenMax = 64;

  struct Queued {
    int64_t ready;
    Task task;
  };
  std::vector<Queued>::iterator first() { return tasks_.begin() + static_cast<ptrdiff_t>(taken_); }

  std::vector<Queued> tasks_;
  size_t taken_ = 0;  // number of taken slots at the front of tasks_
};

// Clock of a machine. It may run at a wrong rate and may jump. The monotonic clock jumps only forward, the wall clock
// in both directions.
class SimClock final : public env::Clock {
 public:
  explicit SimClock(const SimScheduler& scheduler);

  env::Instant now() const override;
  int64_t unix_nanoseconds() const override;

  // Converts a time of this clock to the scheduler's time.
  env::Instant to_virtual(env::Instant local) const;
  // Rate in parts per million of true time; must be positive. 1'000'000 is exact.
  void set_rate(int64_t ppm);
  void jump(env::Duration forward);  // monotonic and wall clock
  void jump_wall(env::Duration by);  // wall clock only
  // Sets the only listener. It is called after a change of the monotonic clock, so that timers can be set again.
  void on_change(std::function<void()> listener) { listener_ = std::move(listener); }
  // Virtual time that the current task has taken so far.
  void set_elapsed(env::Duration elapsed) { elapsed_ = elapsed; }

 private:
  env::Instant local_at(env::Instant when) const;
  void rebase();

  const SimScheduler& scheduler_;
  env::Instant base_virtual_{0};
  env::Instant base_local_{0};
  int64_t rate_ppm_ = 1'000'000;
  int64_t wall_offset_;
  env::Duration elapsed_{0};
  std::function<void()> listener_;
};

class SimRandom final : public env::RandomSource {
 public:
  explicit SimRandom(uint64_t seed) : random_(seed) {}
  uint64_t next() override { return random_.next(); }

 private:
  Random random_;
};

// Has its own sequence, so that its use doesn't change other decisions of a run.
class SimSecretRandom final : public env::SecretRandom {
 public:
  explicit SimSecretRandom(uint64_t seed) : random_(~seed) {}
  void fill(void* bytes, size_t size) override {
    for (size_t i = 0; i < size; ++i) static_cast<uint8_t*>(bytes)[i] = static_cast<uint8_t>(random_.next() >> 56);
  }

 private:
  Random random_;
};

// Thrown by die() and restart(), and caught by the executor. A failed CHECK doesn't throw, but aborts the simulator.
struct ProcessDied {
  std::string message;
};

class SimExecutor;

class SimProcess final : public env::Process {
 public:
  struct Options {
    uint64_t seed = 0;
    // Virtual time of a task, without its disk operations.
    env::Duration task_time_min = std::chrono::nanoseconds(500);
    env::Duration task_time_max = std::chrono::microseconds(20);
    bool inline_dispatch = false;  // otherwise dispatch() is post()
  };
  SimProcess(SimScheduler& scheduler, SimClock& clock, const Options& options);
  ~SimProcess() override;

  SimExecutor& add_executor(std::string name);

  // Sets the function that returns the disk time since its last call (SimDisk::take_busy_time).
  void set_busy_time(std::function<env::Duration()> take) { take_busy_time_ = std::move(take); }
  // Called before every task that the scheduler starts.
  void set_before_task(std::function<void()> before) { before_task_ = std::move(before); }
  // Called after every task of the executors while the process is alive.
  void set_after_task(std::function<void(SimExecutor&)> after) { after_task_ = std::move(after); }
  // Called after a death by die(), outside of the process's tasks.
  void on_death(std::function<void(std::string message)> told) { on_death_ = std::move(told); }

  [[noreturn]] void die(std::string_view message) override;
  [[noreturn]] void restart(std::string_view message) override;
  bool wants_restart() const { return wants_restart_; }
  // Kills the process. May be called from one of its tasks, which then runs to completion.
  void kill();
  bool alive() const { return alive_; }
  // When the process exited; only valid if it isn't alive. After die() this lies within the fatal task.
  env::Instant ended_at() const { return ended_at_; }

  // Makes the current task take longer.
  void spend(env::Duration time) { elapsed_ += time; }

  // While paused, no task runs; clocks and network continue.
  void pause();
  void resume();
  bool paused() const { return paused_; }

  SimClock& clock() { return clock_; }
  SimRandom& random() { return random_; }
  SimSecretRandom& secrets() { return secrets_; }
  SimScheduler& scheduler() { return scheduler_; }
  // Virtual time at which the current task's next action takes effect.
  env::Instant effect_time();
  // Largest queue length of any executor so far.
  size_t deepest_queue() const { return deepest_queue_; }

 private:
  friend class SimExecutor;
  void arm_all();
  env::Duration task_time();

  SimScheduler& scheduler_;
  SimClock& clock_;
  const Options options_;
  SimRandom random_;
  SimSecretRandom secrets_;
  Random timing_;
  std::vector<std::unique_ptr<SimExecutor>> executors_;
  std::function<env::Duration()> take_busy_time_;
  std::function<void()> before_task_;
  std::function<void(SimExecutor&)> after_task_;
  std::function<void(std::string)> on_death_;
  SimExecutor* running_ = nullptr;
  env::Duration elapsed_{0};  // of the current task
  size_t deepest_queue_ = 0;
  bool alive_ = true;
  env::Instant ended_at_{0};
  bool paused_ = false;
  bool wants_restart_ = false;
};

class SimExecutor final : public env::Executor {
 public:
  SimExecutor(SimProcess& process, std::string name);
  ~SimExecutor() override;

  void post(Task task) override;
  void dispatch(Task task) override;
  env::TimerId post_at(env::Instant when, Task task) override;
  void cancel(env::TimerId id) override;
  const env::Clock& clock() const override { return process_.clock_; }
  bool running_here() const override { return process_.running_ == this; }

  const std::string& name() const { return name_; }
  size_t queued() const { return tasks_.size(); }

 private:
  friend class SimProcess;
  using TimerKey = std::pair<int64_t, env::TimerId>;  // time of the machine's clock

  void arm();
  void run();
  bool take(Task& task);
  void clear();

  SimProcess& process_;
  const std::string name_;
  TaskQueue tasks_;  // ready times in scheduler time
  std::map<TimerKey, Task> timers_;
  absl::flat_hash_map<env::TimerId, int64_t> timer_times_;
  env::TimerId next_timer_ = 1;
  bool in_task_ = false;  // one of its tasks is on the stack
  env::Instant busy_until_{0};
  EventId wake_ = 0;
  env::Instant wake_at_{0};
};

}  // namespace holdfast::sim
