// EmergencyCompactor discards old revisions when history has filled the database of a Kubernetes cluster
// (docs/decisions/0118). kube-apiserver can't compact then, because it writes a key first. The job runs on the leader,
// during or just before the alarm. It proposes ordinary compactions, and SpaceMonitor then clears the alarm.
#pragma once

#include <cstdint>
#include <string_view>

#include "cluster/member_config.h"
#include "jobs/space_monitor.h"
#include "mvcc/usage.h"

namespace holdfast::jobs {

// Returns this member's MemberStatus::compacts_at_bytes.
uint64_t compacts_at_bytes(const cluster::MemberConfig& config);

// What the leader knows during the alarm.
struct SpaceReport {
  int64_t size;       // as the quota counts it
  mvcc::Usage usage;  // of all keys
  std::vector<MemberId> voters;
  cluster::MemberStatuses statuses;  // of all members
};
// Returns why history must not be discarded, or an empty string. Pure.
std::string_view reason_to_keep_history(const SpaceReport& report);

class EmergencyCompactor final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    const consensus::MemberInfo& member;
    const cluster::MemberConfig& config;
    GetStatuses get_statuses;
    env::Metrics& metrics;
    Logger& log;
  };
  explicit EmergencyCompactor(Parts parts);

 private:
  void run() override;
  env::Async<> refresh_statuses();
  env::Async<> compact();

  const Parts parts_;
  env::Counter& compactions_;
  cluster::MemberStatuses statuses_;
  env::Instant statuses_expire_;
  std::string_view logged_reason_;  // during this alarm
};

}  // namespace holdfast::jobs
