// ClusterRun simulates a cluster from a random seed, injects faults, and lets the cluster recover. Its phases are a
// short time without faults, faults, healing, convergence, and the report. A subclass adds the clients and the checks.
//
// TraceLog is a logger that writes a run's messages to stderr with their virtual time, or discards them.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/log.h"
#include "sim/administrator.h"
#include "sim/auto_operator.h"
#include "sim/knobs.h"
#include "sim/machine.h"
#include "sim/nemesis.h"
#include "sim/scheduler.h"
#include "sim/simulation.h"

namespace holdfast::sim {

// Logger that writes all messages of a run to stderr with their virtual time, or discards them.
class TraceLog : public Logger {
 public:
  TraceLog(const SimScheduler& scheduler, bool on) : scheduler_(scheduler), on_(on) {}
  void write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char* file,
             int line) override;
  bool enabled(LogLevel level) const override { return on_ && level >= LogLevel::debug; }

 private:
  const SimScheduler& scheduler_;
  const bool on_;
};

class ClusterRun {
 public:
  SimReport run();

 protected:
  using DrawKnobs = Knobs (*)(Random&, const SimOptions&);
  ClusterRun(const SimOptions& options, DrawKnobs draw);
  virtual ~ClusterRun();
  ClusterRun(const ClusterRun&) = delete;
  ClusterRun& operator=(const ClusterRun&) = delete;

  // Creates the nemesis and the administrator. Call it last in the subclass's constructor, so that the clients' random
  // numbers don't depend on theirs.
  void add_nemesis();

  virtual void run_phases();
  virtual void start_clients() = 0;
  // Clients must start no new operations.
  virtual void stop_clients() = 0;
  // Called after every ten seconds of the phase with faults.
  virtual void look() {}
  // Called after healing. Runs until the cluster has converged, or reports a violation.
  virtual void converge() = 0;
  virtual void judge() = 0;
  // Called after each task of a member's apply executor.
  virtual void on_task(Machine& machine) {}
  // Called after each change of a member's raft state.
  virtual void on_step(const raft::Raft& raft) {}
  // Adds the clients' counters to the report and to the digest.
  virtual void report_clients(SimReport& report) = 0;

  // Indices of the machines that belong to the cluster.
  std::vector<size_t> part_of_cluster() const;
  // True if the injected faults explain why the healed cluster hasn't converged.
  bool cannot_recover();
  // Must be called when the machine's process has exited on its own.
  virtual void on_ended(Machine& machine, const std::string& message);
  // Records the first violation and ends the run. Later ones are ignored.
  void violate(std::string what);

  const SimOptions options_;
  SimScheduler scheduler_;
  TraceLog log_;
  const Knobs knobs_;
  SimNetwork network_;
  raft::ClusterInvariants invariants_;
  raft::ConfigurationHistory configurations_;
  // Their callbacks refer to the subclass. run() kills their processes before it returns.
  std::vector<std::unique_ptr<Machine>> machines_;
  std::unique_ptr<Nemesis> nemesis_;
  std::unique_ptr<Administrator> administrator_;
  std::unique_ptr<AutoOperator> auto_operator_;  // only with --initial-cluster-state=auto
  SimReport report_;

 private:
  Machine* find(MemberId id);
  Machine* find_url(const std::string& url);
  // The last voter may have lost power before persisting that it is the only one. No leader can tell it (docs/auto.md).
  void check_voters(const raft::Raft& raft);
  bool last_voter_is_stranded() const;
  bool quorum_needs_lost_voter() const;
  void report_coverage();
  // Reports a violation if a member has a CORRUPT alarm: no simulated fault corrupts the backend's data.
  void look_for_alarms();
};

}  // namespace holdfast::sim
