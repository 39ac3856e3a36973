// Administrator simulates an operator who changes the cluster's membership at random times. It adds, promotes, removes
// and replaces members, and transfers leadership, through any serving member. A request may fail or get no response, so
// it reads the result from the member list: it starts the machines of listed members, and stops and wipes those of
// removed ones.
//
// With Knobs::address_mistakes it also adds members with the address of a running one, a typical operator mistake, and
// removes them again.
//
// It makes only changes that raft can survive:
//  - A member id never returns without its disk.
//  - A removed member is wiped only after a remaining member has applied the removal.
//  - A member isn't removed while it has the last copy of something.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/log.h"
#include "base/random.h"
#include "base/task.h"
#include "membership/cluster.h"
#include "sim/knobs.h"
#include "sim/machine.h"

namespace holdfast::sim {

class Administrator {
 public:
  struct Counts {
    uint64_t asked = 0;
    uint64_t joined = 0;    // machines started as new members
    uint64_t left = 0;      // machines wiped after their removal
    uint64_t promoted = 0;  // acknowledged requests; so is `moved`
    uint64_t moved = 0;
  };
  Administrator(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const Knobs& knobs,
                Logger& log);

  // Starts the changes. Does nothing if Knobs::between_changes is 0.
  void start();
  // Stops making new changes, and completes those that have begun.
  void finish();
  // Returns true if every listed member has a machine, no removed one has, and no request has been pending for a few
  // seconds.
  bool settled() const;
  // Last time at which the administrator had something to do.
  env::Instant last_active() const { return unsettled_; }
  // Value of --initial-cluster for a new member, from the member that has applied the most entries.
  membership::InitialCluster initial_cluster() const;

  const Counts& counts() const { return counts_; }

 private:
  using View = std::shared_ptr<const membership::RaftCluster>;  // shared with its member
  void tick();
  View view() const;
  void reconcile(const membership::RaftCluster& cluster);
  void begin(Machine& machine, MemberId id);
  void take_out(Machine& machine);
  bool removal_is_known(MemberId id) const;
  void change(const membership::RaftCluster& cluster);
  bool may_remove(const membership::RaftCluster& cluster, MemberId id) const;
  void add(const membership::RaftCluster& cluster);
  void add_alias();
  void remove(MemberId id);
  // Returns the member that was added by mistake, or null.
  const membership::MemberRecord* alias_in(const membership::RaftCluster& cluster) const;
  // Runs on the member's RPC executor and calls the ResponseCallback there, at most once.
  using ResponseCallback = UniqueFunction<void(const absl::Status&)>;
  using Request = UniqueFunction<void(member::Member&, const consensus::CallContext&, ResponseCallback)>;
  void send_request(std::string_view what, Request request, uint64_t* acknowledged = nullptr);
  Machine* machine_of(MemberId id) const;
  Machine* machine_at(const std::vector<std::string>& urls) const;
  template <class Map>
  MemberId any_of(const Map& members);

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  const Knobs& knobs_;
  Logger& log_;
  Random random_;
  Counts counts_;
  std::set<MemberId> begun_;  // ids whose machine has been started
  std::set<MemberId> going_;  // removed members whose machines will be wiped soon
  env::Instant next_change_{0};
  env::Instant unsettled_{0};  // see last_active()
  int under_way_ = 0;
  bool over_ = false;
};

}  // namespace holdfast::sim
