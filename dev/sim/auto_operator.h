// AutoOperator simulates the operator of a cluster with --initial-cluster-state=auto. It wipes disks, mounts the wrong ones or mounts them late, and edits the list
// of desired members (--members-file); each machine sees an edit after a different delay. It checks for split brain: no
// second cluster may ever elect a leader.
//
// Every list in use includes a machine that has had data. Otherwise the listed members couldn't know that a cluster
// already exists. In some runs it wipes disks even if that causes quorum loss; the cluster must then wait forever.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "sim/knobs.h"
#include "sim/machine.h"
#include "sim/swarm.h"

namespace holdfast::sim {

class AutoOperator {
 public:
  AutoOperator(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const Knobs& knobs,
               Logger& log, std::function<void(std::string)> violation);

  void start();
  // Injects no more faults. Lists that are in flight still arrive.
  void finish();
  // Must be called after each change of a member's raft state.
  void on_step(const raft::Raft& raft);
  // Must be called after each task of a member's apply executor. Reports a violation for a needless removal.
  void on_applied(Machine& machine);
  // Reports a violation unless the cluster has removed the member, or a fault has made it forget its promises.
  void on_gives_up_id(Machine& machine);

  // True if the voters are exactly the desired machines.
  bool settled() const;
  // True if injected faults have destroyed the data of so many voters that the others can't elect a leader.
  bool has_lost_majority() const;
  uint64_t wipes() const { return wipes_; }
  const std::set<FaultKind>& injected() const { return injected_; }

 private:
  using List = std::set<const Machine*>;

  void check_removal(MemberId id);
  void act_later();
  bool may_lose_data(const Machine& machine) const;
  void wipe();
  void mount(Machine& machine, Machine::Volume volume, FaultKind kind);
  void change_list();
  void list_donor();
  void publish(List list);
  bool holds_for_lists_in_use(absl::FunctionRef<bool(const List&)> condition) const;
  std::vector<MemberId> current_voters() const;
  Machine* most_advanced() const;
  bool has_majority_without(const Machine* lost) const;

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  const Knobs& knobs_;
  Logger& log_;
  const std::function<void(std::string)> violation_;
  Random random_;
  const bool is_reckless_;
  struct Published {
    List list;
    env::Instant replaced{INT64_MAX};
  };
  std::vector<Published> lists_;
  std::vector<size_t> delivered_;      // for each machine: the position of its list
  ClusterId cluster_;                  // the first that had a leader
  std::vector<MemberId> last_voters_;  // according to the last leader
  std::set<MemberId> promoted_;        // the voters of any leader
  Index last_applied_;                 // by the last leader
  std::set<MemberId> removed_;         // according to any member
  std::set<MemberId> unwanted_;        // by a list that was in use
  uint64_t wipes_ = 0;
  std::set<FaultKind> injected_;
  bool is_over_ = false;
};

}  // namespace holdfast::sim
