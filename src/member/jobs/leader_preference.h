// LeaderPreference transfers leadership according to --leader-priority. A member with priority 0 steps down as soon as
// it becomes leader. A member with more than the default priority requests leadership from a lower-priority leader,
// once it has been its follower for a while. Members with the default priority do nothing, so they may run etcd.
#pragma once

#include <functional>

#include "base/log.h"
#include "cluster/remote_cluster.h"
#include "jobs/periodic_job.h"
#include "server/leader_transfer.h"

namespace holdfast::jobs {

class LeaderPreference final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    std::function<cluster::MemberStatus()> own_status;
    cluster::RemoteCluster& remote;
    server::StepDown step_down;
    std::function<void()> request_leadership;
    Logger& log;
  };
  struct Options {
    uint64_t priority;  // this member's --leader-priority
    env::Duration heartbeat_interval;
    env::Duration election_timeout;
  };
  LeaderPreference(Parts parts, Options options);

 private:
  void run() override;
  env::Async<> step_down();
  env::Async<> take_over(cluster::MemberStatus before);
  void pause(env::Duration time) { next_attempt_ = parts_.executor.now() + time; }

  const Parts parts_;
  const Options options_;
  Term term_;
  env::Instant next_attempt_, last_request_;
  env::Duration backoff_;  // grows while this member can't keep the leadership
};

}  // namespace holdfast::jobs
