// StallMonitor detects a disk that hangs, and committed entries that aren't being applied. It reports that in the
// member's status, and a leader steps down, because another member could serve its clients. A slow entry doesn't count
// as a stall: the apply thread is busy then, as it would be on any other member.
#pragma once

#include <atomic>
#include <functional>
#include <vector>

#include "base/log.h"
#include "consensus/member_info.h"
#include "env/executor.h"
#include "jobs/periodic_job.h"
#include "server/leader_transfer.h"

namespace holdfast::jobs {

class StallMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // runs all callbacks
    const consensus::MemberInfo& member;
    std::function<env::Duration()> apply_cpu_time;  // CPU time that the apply thread has used
    server::StepDown step_down;
    std::function<void(bool)> publish_slow_disk;  // for MemberInfo::has_slow_disk()
    Logger& log;
    // The executors that write to disk. The disk counts as hanging while one of them doesn't run a task posted to it.
    std::vector<env::Executor*> disk_writers = {};
  };
  struct Options {
    env::Duration interval;
    env::Duration stall_timeout;  // a leader steps down after a stall of this length: two election timeouts
  };
  StallMonitor(Parts parts, Options options)
      : PeriodicJob(parts.executor, options.interval, FirstRun::at_start),
        parts_(std::move(parts)),
        options_(options) {}

 private:
  void on_start() override { since_ = parts_.executor.now(); }
  void run() override;
  bool leads() const { return parts_.member.leader() == parts_.member.member_id(); }
  bool is_stalled();
  // Returns how long the disk writers have left the current probe unanswered.
  env::Duration probe_disks();
  void step_down();

  const Parts parts_;
  const Options options_;
  Index applied_;
  env::Instant since_;                  // applied_ hasn't changed since then
  env::Duration cpu_time_{};            // at that time
  std::atomic<size_t> unanswered_ = 0;  // probes of the disk writers
  env::Instant probed_;
  env::Instant slow_until_;
  bool trying_ = false;
  env::Instant next_try_;
};

}  // namespace holdfast::jobs
