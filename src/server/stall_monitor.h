// StallMonitor hands leadership over if this member leads while a disk hangs, or while committed entries aren't
// applied. Clients would wait for this leader, while another member could serve them. A long entry is no reason: the
// apply thread is busy then, and it would be as busy on any other member.
//
// An election costs clients too. So each member watches its own disks, the leader chooses only a member whose disks
// were fast recently, and it pauses after each try. Members of etcd don't tell, and are the last choice.
#pragma once

#include <atomic>
#include <functional>
#include <vector>

#include "base/log.h"
#include "consensus/member_info.h"
#include "env/executor.h"
#include "server/leader_transfer.h"
#include "server/periodic_job.h"
#include "server/version_monitor.h"

namespace holdfast::server {

class StallMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // runs all callbacks
    const consensus::MemberInfo& member;
    std::function<env::Duration()> apply_cpu_time;  // CPU time that the apply thread has used
    AskMemberVersions ask_members;
    std::function<void(MemberId to, LeaderTransfer::Done)> hand_over;
    std::function<void(bool)> publish_slow_disk;  // for MemberInfo::has_slow_disk()
    Logger& log;
    std::vector<env::Executor*> disk_writers = {};  // a disk hangs if one of them runs no tasks
  };
  struct Options {
    env::Duration interval;
    env::Duration patience;  // two election timeouts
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
  void hand_over(const startup::MemberVersions& members);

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

}  // namespace holdfast::server
