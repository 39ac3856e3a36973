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
  // Called after healing. Runs until part_of_cluster() has converged and returns "", or describes what is stuck.
  virtual std::string converge() = 0;
  // The same, but only until each member has served a write and a read.
  virtual std::string probe_members() { return ""; }
  // Called before an excused member is stopped for the rest of the run.
  virtual void on_set_aside(Machine& machine) {}
  virtual void judge() = 0;
  // Called after each task of a member's apply executor.
  virtual void on_task(Machine& machine) {}
  // Called after each change of a member's raft state.
  virtual void on_step(const raft::Raft& raft) {}
  // See Machine::World::writes.
  virtual UniqueFunction<void(const absl::Status&)> on_write(Machine& machine, std::string_view method,
                                                             const std::string& request) {
    return {};
  }
  // Adds the clients' counters to the report and to the digest.
  virtual void report_clients(SimReport& report) = 0;

  // Indices of the machines that belong to the cluster, and aren't held down.
  std::vector<size_t> part_of_cluster() const;
  bool is_excused(const Machine& machine) const;
  // True if each of these machines has repaired its corruption, or is excused.
  bool files_are_intact();
  // Must be called when the machine's process has exited on its own.
  virtual void on_ended(Machine& machine);
  void excuse(Excuse excuse, std::string subject);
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
  bool has_quorum_ = true;  // among the members that aren't set aside

 private:
  Machine* find(MemberId id);
  Machine* find_url(const std::string& url);
  void check_voters(const raft::Raft& raft);
  void recover();
  bool excuse_members();
  void set_aside(Machine& machine);
  bool is_stranded(Machine& last) const;
  bool can_form_quorum() const;
  void serve_without_minority();
  void report_coverage();
  // Reports a violation if a member has a CORRUPT alarm: no simulated fault corrupts the backend's data.
  void look_for_alarms();
};

}  // namespace holdfast::sim
