// DuplicateCheck fences a clone: a process that finds another one of the same member at its stored peer URL
// (docs/decisions/0117, rule 7). It stores that in a marker file, because the peers forget it when they restart. The
// fence ends when the stored URL leads to this process, as after a move.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

// Queries the members until its own URL has responded, while a peer refuses this process, and while it is fenced.
class DuplicateCheck final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& bulk;  // writes the marker
    const cluster::MemberConfig& config;
    const cluster::Environment& environment;
    std::function<cluster::MemberStatus()> own_status;
    cluster::RemoteCluster& remote;
    const cluster::DuplicateReports& reports;
    std::function<void(consensus::Fence)> impose_fence;
  };
  // Call it before the raft owner starts. Blocks on the disk.
  explicit DuplicateCheck(Parts parts);

 private:
  void run() override;
  env::Async<> check(cluster::MemberStatus self);

  const Parts parts_;
  bool is_duplicate_ = false, has_verdict_ = false;
  std::vector<std::string> stored_urls_;  // of this member, according to the peer that was furthest ahead
  Index stored_at_;                       // that peer's applied index
  const env::Instant started_ = parts_.executor.now();
  env::Instant next_attempt_, next_message_;
};

}  // namespace holdfast::jobs
