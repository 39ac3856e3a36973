#include "sim/restore_run.h"

#include <algorithm>

#include "fmt/format.h"
#include "sim/cluster_run.h"

namespace holdfast::sim {

namespace {

Knobs restore_knobs(Random& random, const SimOptions& options) {
  Knobs knobs = draw_knobs(random, static_cast<int>(random.between(1, 3)), {});
  if (options.production) use_production_settings(knobs);
  knobs.machines = knobs.members;
  knobs.config.initial_cluster_state = cluster::ClusterState::automatic;
  knobs.config.restore_from_backup = "latest";
  return knobs;
}

class RestoreRun final : public ClusterRun {
 public:
  RestoreRun(const SimOptions& options, const SimulatedBackup& backup, env::Instant start, uint32_t digest)
      : ClusterRun(options, restore_knobs), backup_(scheduler_, options.seed), digest_(digest) {
    scheduler_.run_until(start);
    backup_.copy_from(backup);
    backup_.heal();
    for (auto& machine : machines_) machine->backup_store = &backup_;
    add_nemesis();  // only for the latency of the disks
  }

 private:
  void run_phases() override {
    for (auto& machine : machines_) start_soon(*machine);
    const env::Instant deadline = scheduler_.now() + std::chrono::minutes(3);
    while (!scheduler_.stopped() && !has_recovered()) {
      if (scheduler_.now() > deadline) return violate("the restored cluster doesn't serve");
      scheduler_.run_until(scheduler_.now() + std::chrono::milliseconds(200));
    }
    judge();
  }
  bool has_recovered() const {
    return auto_operator_->settled() &&
           std::ranges::count(machines_, member::Boot::State::serving, &Machine::boot_state) == std::ssize(machines_);
  }
  void start_soon(Machine& machine) {
    scheduler_.after(std::chrono::milliseconds(scheduler_.random().between(1, 500)), [this, &machine] {
      constexpr uint64_t kStartsWithFaults = 4, kDiskOperationsMax = 300;
      machine.start();
      if (machine.starts() <= kStartsWithFaults)
        machine.crash_at_disk_operation(1 + scheduler_.random().below(kDiskOperationsMax));
    });
  }
  void on_ended(Machine& machine) override {
    const OwnExit& exit = machine.last_exit();
    log_.warn("exited", {{"member", machine.name()}, {"message", exit.message}});
    // A restore is abandoned if another member is down when it ends.
    const bool is_abandoned = exit.cause == OwnExit::Cause::failed_start && exit.message.contains("during the restore");
    if (exit.cause != OwnExit::Cause::power_cut && !is_abandoned)
      violate(fmt::format("{} exited: {}", machine.name(), exit.message));
    start_soon(machine);
  }
  void judge() override {
    for (auto& machine : machines_)
      if (machine->serving() && digest_of_keys(*machine->member().info().store()).value_or(~digest_) != digest_)
        violate(fmt::format("{} has other keys than the original cluster", machine->name()));
  }
  void start_clients() override {}
  void stop_clients() override {}
  std::string converge() override { return ""; }
  void report_clients(SimReport&) override {}

  SimulatedBackup backup_;
  const uint32_t digest_;
};

}  // namespace

SimReport simulate_restore(const SimOptions& options, const SimulatedBackup& backup, env::Instant start,
                           uint32_t digest) {
  return RestoreRun(options, backup, start, digest).run();
}

}  // namespace holdfast::sim
