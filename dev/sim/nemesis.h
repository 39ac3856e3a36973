// Nemesis injects random faults into processes, disks, clocks and the network. It repairs most of them after a while,
// and all of them at the end. The faults depend only on the seed.
//
// ElectionFaultInjector triggers a fault at a critical point of an election.
// Free functions decide whether a member can lose data without breaking raft's safety.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "base/random.h"
#include "base/types.h"
#include "raft/raftpb.h"
#include "sim/knobs.h"
#include "sim/machine.h"
#include "sim/network.h"
#include "sim/scheduler.h"
#include "sim/sim_disk.h"
#include "sim/swarm.h"

namespace holdfast::sim {

// Watches raft messages for critical points of an election and triggers a fault there: a member has just granted its
// vote, has just requested votes, has just become leader, or is about to get two changes of the voters at once.
class ElectionFaultInjector {
 public:
  enum class Trigger : uint8_t { vote_given, votes_requested, leader_elected, changes_sent };
  // Called when a member reaches a trigger. For votes_requested and changes_sent it runs at once, within the sender's
  // task; for the others it runs as an event of its own.
  using InjectFault = std::function<void(MemberId, Trigger)>;

  // Calls `inject_fault` within `delay_max` of the trigger, usually much sooner.
  ElectionFaultInjector(SimScheduler& scheduler, Random random, env::Duration delay_max, InjectFault inject_fault);

  // Enables `trigger` from now until `until`.
  void arm(Trigger trigger, env::Instant until);
  void call_off();
  // The caller must pass every message that is sent. May be called within a task of the sender.
  void saw(const raft::Message& message);

 private:
  void strike_soon(MemberId whom, Trigger trigger);
  bool waits_for(Trigger trigger) const;

  SimScheduler& scheduler_;
  Random random_;
  const env::Duration delay_max_;
  const InjectFault inject_fault_;
  std::array<env::Instant, 4> until_{};  // indexed by Trigger
  // Highest terms seen so far: each trigger causes many messages of its term.
  Term leader_seen_{0};
  Term candidate_seen_{0};
};

// Flips a bit in a random file under `directory`, more often near its beginning. Returns false if there is no file, or
// the chosen one is empty.
bool flip_any_bit(SimDisk& disk, const std::string& directory, Random& random);

// Decides whether a member may lose its synced data without harm to the cluster. It may, if a quorum without it has
// synced everything that this member has ever promised. Then every later quorum includes a member that remembers it.

// Returns true if all of these hold:
//  - `machine` follows a leader that a quorum without `machine` voted for.
//  - Its last entry is of the leader's term.
//  - That quorum has synced this entry, and therefore all entries before it.
//
// If only this member voted for the leader, or only it and the leader have an entry, the cluster needs its data: raft
// would lose safety, in clusters of any odd size.
bool others_have_all_of(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines);

// Returns the current term if `machine` is a follower that has saved an entry of that term. During this term its log
// only grows, so a loss can't bring back an entry that was replaced. That would be unsafe: the leader considers the log
// up to there as matching, and the old entry would be committed.
std::optional<Term> settled_term(Machine& machine);

class Nemesis {
 public:
  Nemesis(SimScheduler& scheduler, SimNetwork& network, std::vector<std::unique_ptr<Machine>>& machines,
          const Knobs& knobs, Logger& log);

  void start();
  // Repairs everything and stops injecting faults: all processes run, and network, disks and clock rates are good.
  void heal();
  // Returns true if the faults that the machine's last process was given explain why it has ended by itself. The
  // machine is then started again later. If its disk lost synced data, it may be removed from the run instead.
  bool explains_exit(Machine& machine);
  EnumSet<FaultKind> injected() const { return injected_; }
  uint64_t faults() const { return faults_; }
  // Returns true if a monotonic clock jumped. Otherwise all of them ran at 0.5 to 2 times the true rate.
  bool clocks_jumped() const { return clocks_jumped_; }
  // True if a cluster's only voter was cloned. If the two can't reach each other, both are complete clusters.
  bool may_have_twin() const { return may_have_twin_; }
  bool has_corrupted_backup_record() const { return has_corrupted_backup_record_; }  // a file member/backup

 private:
  enum class Disk : uint8_t { good, slow, hung };
  struct FaultState {
    Disk disk = Disk::good;
    std::string stalls;          // the next fsync under this directory stalls; empty: none
    env::Instant busy_until{0};  // its I/O thread
    bool needs_witness = false;  // because its WAL was corrupted
    Random latency{0};
    std::map<uint64_t, std::string> earlier_pages;  // of the database
  };
  using Fault = void (Nemesis::*)();

  void inject_fault();
  void later(env::Duration delay, Task task);
  env::Duration a_while(env::Duration max);
  // Returns a random machine of the cluster, and the leader in at least half of the cases.
  Machine& any_machine();
  FaultState& fault_state(const Machine& machine);
  void restart_later(Machine& machine, env::Duration max = std::chrono::seconds(20));
  Machine* leader();
  void inject_election_fault(MemberId whom, ElectionFaultInjector::Trigger trigger);
  void start_machine(Machine& machine);
  env::Duration latency(Machine& machine, const DiskOperation& operation);
  void note(std::string_view what, std::string_view whom);
  void note(FaultKind kind, std::string_view what, std::string_view whom);

  void power_cut();
  void power_cut_at_operation();
  void kill();
  void stop();
  void stop(Machine& machine);
  void kill_all();
  void pause();
  void pause_leader();
  void pause(Machine& machine, env::Duration time);
  void busy_io_thread();
  void arm();
  void overthrow(Machine& machine);
  void partition();
  void isolate();
  void isolate(Machine& machine, env::Duration time);
  void leave_behind();
  void keep_follower_away();
  void one_way();
  void bad_link();
  void bad_network();
  void clock_rate();
  void clock_jump();
  void break_disk(Machine& machine, const DiskFaults& faults);
  void disk_errors();
  void tear_next_write(Machine& machine);
  void disk_full();
  void slow_disk();
  void stall_at_next_sync();
  // Isolates the machine. Returns how long its current fsync takes.
  env::Duration stall(Machine& machine);
  void cut_power(Machine& machine);
  void corrupt_later();
  bool may_corrupt(Machine& machine);
  // Calls `inject`, and in most runs undoes its corruption if that may have destroyed the last copy of something.
  void corrupt(Machine& machine, void (Nemesis::*inject)(Machine&));
  void corrupt_sector(Machine& machine, const std::string& path, uint64_t offset);
  void corrupt_wal(Machine& machine);
  void corrupt_other_file(Machine& machine);
  void corrupt_download(Machine& machine);
  void corrupt_value(Machine& machine);
  void corrupt_database(Machine& machine);
  void corrupt_leaves(Machine& machine, uint64_t pages, bool flips);
  bool is_expendable(const Machine& machine);
  void convert_to_etcd();
  void corrupt_snap_file(Machine& machine);
  void lose_fsyncs_later();
  void lie();
  // A disk that loses fsyncs: the machine's start count and settled_term(), and when its power may be cut.
  struct LostSyncFault {
    uint64_t start;
    Term term;
    env::Instant earliest, latest;
  };
  // Cuts the power of such a machine as soon as no other member needs its unsaved data. Polls for that condition.
  void forget(Machine& machine, LostSyncFault lie);
  void take_disk_snapshot_later();
  // Rolls the victim back as soon as no other member needs what it forgets. Polls for that condition.
  void roll_back_later(env::Duration delay);
  void start_clones();

  SimScheduler& scheduler_;
  SimNetwork& network_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  const Knobs knobs_;
  Logger& log_;
  Random random_;
  Random disk_random_;
  std::vector<FaultState> fault_states_;  // same order as machines_
  std::vector<Fault> chosen_;             // enabled faults of this run
  ElectionFaultInjector election_faults_;
  // All election faults in a series are of the same kind, so that successive leaders are cut off one after the other.
  uint64_t election_fault_style_ = 0;
  env::Duration election_fault_time_{0};
  Machine* victim_ = nullptr;                             // the only one whose fsyncs are lost
  std::vector<void (Nemesis::*)(Machine&)> corruptions_;  // enabled in this run
  Machine::Volume disk_snapshot_;                         // of the victim
  std::vector<membership::MemberRecord> members_at_snapshot_;
  std::vector<std::unique_ptr<Machine>> clones_;
  bool corrupts_all_ = false;  // otherwise only the victim, while the quorum can spare it
  bool spares_last_copy_ = true;
  EnumSet<FaultKind> injected_;
  uint64_t faults_ = 0;
  bool clocks_jumped_ = false;
  bool may_have_twin_ = false;
  bool has_corrupted_backup_record_ = false;
  bool over_ = false;
};

}  // namespace holdfast::sim
