// FindingMonitor runs a member's health checks every five seconds, and reports their results in the log and as a metric
// (docs/decisions/0119). Thread-safe. Both executors must be stopped before it is destroyed.
#pragma once

#include <atomic>
#include <deque>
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

// Recognizes a peer's crash loop, whose outages may each be too short for an alert. Pure.
class RestartHistory {
 public:
  static constexpr size_t kLoopRestarts = 4;
  void observe(cluster::Incarnation incarnation, env::Instant now);
  // True after kLoopRestarts within two hours, until the process has lasted as long as they took.
  bool is_looping(env::Instant now) const;

 private:
  cluster::Incarnation incarnation_ = cluster::Incarnation::unknown;
  std::deque<env::Instant> restarts_;
};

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
  void note_restarts(const ClusterReport& report);
  MemberReport with_restart_loops(MemberReport inspected) const;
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
  std::map<MemberId, RestartHistory> restarts_;

  mutable Mutex mutex_;
  ClusterReport report_ ABSL_GUARDED_BY(mutex_);  // this member comes first
  std::vector<Finding> restart_loops_ ABSL_GUARDED_BY(mutex_);
  std::vector<Finding> findings_ ABSL_GUARDED_BY(mutex_);
  std::optional<env::Instant> diagnosed_at_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::doctor
