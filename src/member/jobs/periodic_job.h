// A PeriodicJob is a background job that runs at an interval on an executor. A PeriodicTask is one that only calls a
// function.
#pragma once

#include <cstdint>
#include <utility>

#include "base/task.h"
#include "env/async.h"
#include "env/executor.h"
#include "jobs/background_job.h"

namespace holdfast::jobs {

// Must be destroyed on its executor, or after that has stopped.
class PeriodicJob : public BackgroundJob {
 public:
  enum class FirstRun : uint8_t { at_start, after_interval };
  // Without a positive `interval`, the job never runs.
  PeriodicJob(env::Executor& executor, env::Duration interval, FirstRun first_run)
      : executor_(executor), interval_(interval), first_run_(first_run) {}
  ~PeriodicJob() override { executor_.cancel(timer_); }

  void start() final {
    if (interval_ <= env::Duration::zero()) return;
    executor_.post([this] {
      on_start();
      first_run_ == FirstRun::at_start ? run_now() : run_after(interval_);
    });
  }
  void stop() final {
    executor_.post([this] {
      finish();
      workflow_.stop();
      on_stop();
    });
  }

 protected:
  // All of these run on the executor.
  virtual void on_start() {}
  virtual void run() = 0;
  virtual void on_stop() {}

  // The four run_*() methods below cancel the scheduled run and replace it. Later runs follow at the usual interval.
  void run_now() {
    if (stopped_) return;
    run_in_about(interval_);
    run();
  }
  void run_after(env::Duration delay) { run_at(executor_.now() + delay); }
  // Like run_after(), but up to half of `delay` early or late, so that several jobs can share a wake-up.
  void run_in_about(env::Duration delay) { run_at(executor_.aligned(executor_.now() + delay, delay)); }
  void run_at(env::Instant when) {
    executor_.cancel(std::exchange(timer_, 0));
    if (stopped_) return;
    timer_ = executor_.post_at(when, [this] {
      timer_ = 0;
      run_now();
    });
  }
  // Schedules no further run.
  void finish() {
    stopped_ = true;
    executor_.cancel(std::exchange(timer_, 0));
  }
  bool stopped() const { return stopped_; }
  // For work that outlasts run(), one at a time. stop() cancels it.
  void spawn(env::Async<> work) { workflow_.start(std::move(work)); }
  bool is_busy() const { return workflow_.is_running(); }

 private:
  env::Executor& executor_;
  const env::Duration interval_;
  const FirstRun first_run_;
  env::TimerId timer_ = 0;
  bool stopped_ = false;
  env::Workflow workflow_;
};

class PeriodicTask final : public PeriodicJob {
 public:
  PeriodicTask(env::Executor& executor, env::Duration interval, FirstRun first_run, Task task)
      : PeriodicJob(executor, interval, first_run), task_(std::move(task)) {}

 private:
  void run() override { task_(); }

  Task task_;
};

}  // namespace holdfast::jobs
