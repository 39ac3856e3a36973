// SpaceMonitor monitors the database quota and the free disk space, and raises and clears the NOSPACE alarm.
//  - It warns once 80 % of the quota is used.
//  - It raises the NOSPACE alarm shortly before a disk is full, so that reads, deletes and compactions continue. But if
//    other members with space form a quorum, the cluster continues to write without this one. It gives up leadership,
//    and exits when it can't store anything more, so that its clients fail over to the others.
//  - It clears this member's own alarm when this member, or a quorum of the others, has space again. With space, it also
//    clears the alarms of former members.
//    The leader also clears that of a member that is down, which raises it again if necessary.
//    etcd leaves that to the operator. So an alarm stays while etcd members are in the cluster, and with --quota-like-etcd.
#pragma once

#include <cstdint>
#include <functional>
#include <set>

#include "api/quota.h"
#include "base/log.h"
#include "cluster/member_config.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/process.h"
#include "jobs/corruption_monitor.h"
#include "jobs/periodic_job.h"
#include "limits/write_room.h"
#include "server/leader_transfer.h"

namespace holdfast::jobs {

// Gets the status of all other members. The callback runs on the job's executor.
using GetStatuses = std::function<void(UniqueFunction<void(cluster::MemberStatuses)>)>;

// Raises the member's NOSPACE alarm for its quota, unless it is active. Calls `then` even if that fails.
void raise_space_alarm(const consensus::MemberInfo& member, consensus::Proposer& proposer, env::Executor& reply_on,
                       Logger& log, Task then);
// A quota of 0 or less is unlimited.
inline bool has_space_again(int64_t size, int64_t quota) {
  return quota <= 0 || size <= limits::size_to_end_alarm(quota);
}

class SpaceMonitor : public PeriodicJob {
 public:
  struct Parts {
    const cluster::MemberConfig& config;
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    server::StepDown step_down;
    env::FileSystem& files;
    env::Process& process;
    GetStatuses get_statuses;
    // Called after each check. `has_low_disk` is reported to the other members. While `stops_puts` is true, this member
    // must reject client puts even if an operator disarms the alarm, because they would use up the disk space that is
    // reserved for deletes and compactions.
    std::function<void(bool has_low_disk, bool stops_puts)> publish;
    env::Metrics& metrics;
    Logger& log;
  };
  explicit SpaceMonitor(Parts parts);

 private:
  void run() override;
  void warn_about_quota(double used);
  bool is_disk_full();
  env::Async<> decide_about_full_disk();
  bool leads() const { return parts_.member.leader() == parts_.member.member_id(); }
  bool may_clear_alarms() const;
  env::Async<> clear_alarm_without_etcd(MemberId owner);  // 0: that of any member that is down

  const Parts parts_;
  const int64_t quota_ = api::Quota(parts_.config.quota_backend_bytes).limit_bytes();
  env::Gauge& used_ratio_;
  env::Gauge& warning_;
  OrphanedAlarms orphaned_alarms_{parts_.member};
  int warned_percent_ = 0;
  bool disk_was_full_ = false;
  bool stops_puts_ = false;
  bool gave_up_leadership_ = false;    // since the disk became full
  bool has_missed_responses_ = false;  // at the last decision
  env::Instant next_decision_;
  env::Instant next_query_at_;       // when to look for etcd members again
  env::Instant next_search_at_;      // for the alarm of a member that is down
  MemberId silent_owner_;            // found by the last search
  std::set<MemberId> etcd_members_;  // among those that have responded
};

}  // namespace holdfast::jobs
