// FindingMonitor runs a member's health checks every five seconds, and reports their results in the log and as a metric
// (docs/decisions/0119). Thread-safe. Both executors must be stopped before it is destroyed.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "cluster/remote_cluster.h"
#include "doctor/diagnosis.h"
#include "env/metrics.h"

namespace holdfast::doctor {

class FindingMonitor {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& inspector;  // may block, or hang
    cluster::RemoteCluster& remote;
    Logger& log;
    // Runs on `inspector`, and returns the member's local state: `metrics`, `inspection`, `findings`, and its settings in `view`.
    std::function<MemberReport()> inspect;
    // Runs on `executor`, and sets `member`, `view`, `status` and `alarms`.
    std::function<void(MemberReport&)> observe;
    std::function<void(cluster::MemberHealth)> publish;  // for the peers
  };
  // Starts at once.
  explicit FindingMonitor(Parts parts);
  void stop() { is_stopped_ = true; }

  std::vector<Finding> findings() const;  // the worst first
  // Runs the local checks again, on a result of Parts::inspect.
  std::vector<Finding> check_locally(const MemberReport& inspected) const;
  // Writes the metric holdfast_finding. `metrics` must be a new registry for each scrape.
  void export_to(env::Metrics& metrics) const;

 private:
  void begin_round();
  void survey();
  void find_stalls(ClusterReport& report);
  void replace_findings(const std::vector<Finding>& findings);

  const Parts parts_;
  std::atomic<bool> is_stopped_ = false;
  // Used on the executor.
  bool is_inspecting_ = false, is_surveying_ = false;
  MemberReport inspected_;
  struct Stall {
    uint64_t applied;
    env::Instant since;
  };
  std::map<MemberId, Stall> stalls_;  // of the members that had entries to apply in the last round

  mutable Mutex mutex_;
  ClusterReport report_ ABSL_GUARDED_BY(mutex_);  // this member comes first
  std::vector<Finding> findings_ ABSL_GUARDED_BY(mutex_);
  std::optional<env::Instant> diagnosed_at_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::doctor
