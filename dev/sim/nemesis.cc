#include "sim/nemesis.h"

#include <algorithm>
#include <iterator>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "sim/data_copies.h"

namespace holdfast::sim {

ElectionFaultInjector::ElectionFaultInjector(SimScheduler& scheduler, Random random, env::Duration delay_max,
                                             InjectFault inject_fault)
    : scheduler_(scheduler), random_(random), delay_max_(delay_max), inject_fault_(std::move(inject_fault)) {}

void ElectionFaultInjector::arm(Trigger trigger, env::Instant until) {
  env::Instant& end = until_[static_cast<size_t>(trigger)];
  end = std::max(end, until);
}

void ElectionFaultInjector::call_off() { until_ = {}; }

bool ElectionFaultInjector::waits_for(Trigger trigger) const {
  return scheduler_.now() < until_[static_cast<size_t>(trigger)];
}

void ElectionFaultInjector::saw(const raft::Message& message) {
  switch (message.type) {
    case raft::MessageType::vote_resp:
      if (!message.reject && waits_for(Trigger::vote_given)) strike_soon(message.from, Trigger::vote_given);
      return;
    case raft::MessageType::vote:
      if (message.term <= candidate_seen_) return;
      candidate_seen_ = message.term;
      if (waits_for(Trigger::votes_requested)) inject_fault_(message.from, Trigger::votes_requested);
      return;
    case raft::MessageType::app:
      // A new member gets the first changes from index 0, and has no voters before them.
      if (message.index && waits_for(Trigger::changes_sent) &&
          std::ranges::count(message.entries, raft::EntryType::conf_change, &raft::Entry::type) > 1)
        inject_fault_(message.to, Trigger::changes_sent);
      [[fallthrough]];
    case raft::MessageType::heartbeat:
      if (message.term <= leader_seen_) return;
      leader_seen_ = message.term;
      if (waits_for(Trigger::leader_elected)) strike_soon(message.from, Trigger::leader_elected);
      return;
    default:
      return;
  }
}

void ElectionFaultInjector::strike_soon(MemberId whom, Trigger trigger) {
  if (!random_.chance(2, 3)) return;
  // Before, between or after the arrivals of its messages.
  const auto bound = static_cast<uint64_t>(delay_max_.count()) >> random_.below(8);
  scheduler_.after(env::Duration(static_cast<int64_t>(random_.below(bound + 1))), [this, whom, trigger] {
    if (waits_for(trigger)) inject_fault_(whom, trigger);
  });
}

namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr uint32_t kFaultMillion = 1'000'000;

// Latencies of a good disk in nanoseconds: up to 2 ms for an fsync, and 20 µs for any other operation.
constexpr int64_t kSyncMax = 2'000'000;
constexpr int64_t kOtherMax = 20'000;
constexpr int kSlowFactor = 50;
// Longest fsync of a hanging disk, in nanoseconds.
constexpr int64_t kHangMax = 3'000'000'000;

// Adds `time` to each of the next turns of the I/O thread's event loop.
void keep_busy(Machine& machine, env::Duration time, int64_t turns) {
  if (turns == 0) return;
  machine.rpc().post([&machine, time, turns] {
    machine.process()->spend(time);
    keep_busy(machine, time, turns - 1);
  });
}

}  // namespace

Nemesis::Nemesis(SimScheduler& scheduler, SimNetwork& network, std::vector<std::unique_ptr<Machine>>& machines,
                 const Knobs& knobs, Logger& log)
    : scheduler_(scheduler),
      network_(network),
      machines_(machines),
      knobs_(knobs),
      log_(log),
      random_(scheduler.random().fork()),
      disk_random_(Random(random_).next() ^ 0x6c6965),
      fault_states_(machines.size()),
      election_faults_(
          scheduler, random_.fork(), 8 * knobs.link.delay_max,
          [this](MemberId whom, ElectionFaultInjector::Trigger trigger) { inject_election_fault(whom, trigger); }) {
  network_.on_send([this](const raft::Message& message) { election_faults_.saw(message); });
  for (size_t i = 0; i < machines_.size(); ++i) {
    fault_states_[i].latency = random_.fork();
    machines_[i]->database_options = knobs.database;
    machines_[i]->disk().set_latency(
        [this, &machine = *machines_[i]](const DiskOperation& operation) { return latency(machine, operation); });
  }
}

void Nemesis::start() {
  static constexpr Fault kProcess[] = {&Nemesis::power_cut,   &Nemesis::power_cut_at_operation,
                                       &Nemesis::kill,        &Nemesis::stop,
                                       &Nemesis::kill_all,    &Nemesis::pause,
                                       &Nemesis::pause_leader};
  static constexpr Fault kNetwork[] = {&Nemesis::partition, &Nemesis::isolate, &Nemesis::one_way, &Nemesis::bad_link,
                                       &Nemesis::bad_network};
  static constexpr Fault kAmbush[] = {&Nemesis::arm};
  static constexpr Fault kClock[] = {&Nemesis::clock_rate, &Nemesis::clock_jump};
  static constexpr Fault kDisk[] = {&Nemesis::disk_errors, &Nemesis::disk_full, &Nemesis::slow_disk,
                                    &Nemesis::stall_at_next_sync, &Nemesis::disk_full};
  // Enables only some faults per run: frequent faults of a few kinds find other errors than rare faults of all kinds.
  const auto choose = [this](std::span<const Fault> kinds, uint64_t of_four) {
    if (!random_.chance(of_four, 4)) return;
    for (const Fault kind : kinds)
      if (random_.chance(2, 3)) chosen_.push_back(kind);
  };
  choose(kProcess, 3);
  choose(kNetwork, 3);
  choose(kAmbush, 3);
  if (knobs_.clock_faults) choose(kClock, 2);
  choose(kDisk, 2);
  if (machines_.size() > 2 && random_.chance(1, 3)) chosen_.push_back(&Nemesis::leave_behind);
  if (random_.chance(1, 6)) chosen_.push_back(&Nemesis::convert_to_etcd);
  if (random_.chance(1, 6)) chosen_.push_back(&Nemesis::start_clones);
  if (knobs_.busy_io_threads) chosen_.push_back(&Nemesis::busy_io_thread);
  if (!chosen_.empty()) election_faults_.arm(ElectionFaultInjector::Trigger::changes_sent, {INT64_MAX});
  if (!chosen_.empty()) later(a_while(knobs_.between_faults), [this] { inject_fault(); });
  if (knobs_.clients.churn_rounds > 0 && random_.chance(2, 3)) keep_follower_away();
  victim_ = machines_[disk_random_.below(static_cast<uint64_t>(knobs_.members))].get();
  if (disk_random_.chance(1, 4))
    lose_fsyncs_later();
  else if (disk_random_.chance(1, 3))
    take_disk_snapshot_later();
  if (disk_random_.chance(1, 2)) return;
  for (const auto kind : {&Nemesis::corrupt_database, &Nemesis::corrupt_value, &Nemesis::corrupt_wal,
                          &Nemesis::corrupt_other_file, &Nemesis::corrupt_snap_file})
    if (disk_random_.chance(1, 2)) corruptions_.push_back(kind);
  corrupts_all_ = disk_random_.chance(1, 2);
  spares_last_copy_ = !corrupts_all_ || !disk_random_.chance(1, 8);
  if (!corruptions_.empty()) corrupt_later();
}

void Nemesis::later(env::Duration delay, Task task) {
  scheduler_.after(delay, [this, task = std::make_unique<Task>(std::move(task))] {
    if (!over_) (*task)();
  });
}

env::Duration Nemesis::a_while(env::Duration max) {
  // Logarithmic distribution: short times are as likely as long ones.
  const auto bound = static_cast<uint64_t>(max.count()) >> random_.below(8);
  return env::Duration(static_cast<int64_t>(random_.below(bound + 1)));
}

void Nemesis::inject_fault() {
  ++faults_;
  (this->*chosen_[random_.below(chosen_.size())])();
  later(a_while(2 * knobs_.between_faults), [this] { inject_fault(); });
}

void Nemesis::note(std::string_view what, std::string_view whom) {
  log_.warn(what, {{"whom", whom}});
  scheduler_.note(faults_ << 8 ^ whom.size() ^ what.size() << 16);
}

void Nemesis::note(FaultKind kind, std::string_view what, std::string_view whom) {
  injected_.set(kind);
  note(what, whom);
}

Machine* Nemesis::leader() {
  for (auto& machine : machines_) {
    if (!machine->serving() || machine->member().info().leader() != machine->id()) continue;
    return machine.get();
  }
  return nullptr;
}

Machine& Nemesis::any_machine() {
  Machine* const chosen = random_.chance(1, 2) ? leader() : nullptr;
  if (chosen != nullptr) return *chosen;
  std::vector<Machine*> members;
  for (auto& machine : machines_)
    if (machine->in_cluster()) members.push_back(machine.get());
  return *members[random_.below(members.size())];
}

Nemesis::FaultState& Nemesis::fault_state(const Machine& machine) {
  for (size_t i = 0; i < machines_.size(); ++i)
    if (machines_[i].get() == &machine) return fault_states_[i];
  return fault_states_.front();
}

bool Nemesis::explains_exit(Machine& machine) {
  using enum OwnExit::Cause;
  const OwnExit& exit = machine.last_exit();
  const bool is_auto = knobs_.config.is_auto(),
             had_error = exit.given.error || exit.given.shortage || exit.was_detached;
  const bool needs_new_id = exit.cause == lost_entries || datadir::needs_new_id(exit.status);
  if (!is_auto && machine.has_lost_fsyncs && needs_new_id) {
    log_.warn("a member that lost what it had synced is given up", {{"member", machine.name()}});
    machine.leave();
    return true;
  }
  env::Duration delay{0};
  switch (exit.cause) {
    case power_cut:
    case failed_join:
      break;
    case lost_entries:
      return false;
    case error:
      if (!had_error) return false;
      break;
    case restart:  // AutoOperator judges whether a new ID is necessary
      if (!exit.given.damage && !exit.was_detached && !(is_auto && exit.message.starts_with(datadir::kNeedsNewId)))
        return false;
      break;
    case failed_start:
      if (had_error) break;
      // It has another member's volume, and a list that names none of that member's peers.
      if (is_auto && !machine.has_had_data() && machine.may_lose_id && absl::IsFailedPrecondition(exit.status)) {
        machine.wipe();
        break;
      }
      if (!find_loss(machine, machines_)) return false;
      delay = seconds(5);
  }
  scheduler_.after(delay, [this, &machine] { restart_later(machine); });
  return true;
}

void Nemesis::start_machine(Machine& machine) {
  // The operator has repaired the disk before the start.
  machine.disk().set_faults({});
  machine.start();
}

void Nemesis::restart_later(Machine& machine, env::Duration max) {
  const env::Duration soon = milliseconds(10);
  scheduler_.after(over_ ? soon : soon + a_while(max), [this, &machine] {
    if (machine.down() && machine.in_cluster()) start_machine(machine);
  });
}

env::Duration Nemesis::latency(Machine& machine, const DiskOperation& operation) {
  FaultState& p = fault_state(machine);
  const bool sync = operation.action == DiskAction::sync || operation.action == DiskAction::sync_directory;
  if (sync && !p.stalls.empty() && operation.path.starts_with(p.stalls)) return stall(machine);
  // Temporary files exist only briefly.
  const bool is_temporary = operation.path.contains("/snap/tmp") || operation.path.contains("/snap/db.");
  if (sync && is_temporary && std::ranges::count(corruptions_, &Nemesis::corrupt_other_file) != 0 &&
      p.latency.chance(1, 8))
    later({}, [this, &machine] {
      if (may_corrupt(machine)) corrupt_other_file(machine);
    });
  if (sync && !corruptions_.empty() && operation.path.contains("/snap/tmp"))
    later({}, [this, &machine] { corrupt_download(machine); });
  int64_t took = p.latency.between(1'000, sync ? kSyncMax : kOtherMax);
  if (p.disk == Disk::slow) took *= kSlowFactor;
  if (p.disk == Disk::hung && sync) took = p.latency.between(0, kHangMax);
  return env::Duration(took);
}

// --- processes ---

void Nemesis::power_cut() {
  Machine& machine = any_machine();
  if (machine.down()) return;
  note(FaultKind::power_loss, "power cut", machine.name());
  cut_power(machine);
  restart_later(machine);
}

void Nemesis::power_cut_at_operation() {
  Machine& machine = any_machine();
  if (machine.down()) return;
  note("power cut at a disk operation", machine.name());
  machine.crash_at_disk_operation(1 + random_.below(40));
}

void Nemesis::kill() {
  Machine& machine = any_machine();
  if (machine.down()) return;
  note(FaultKind::crash, "kill", machine.name());
  machine.crash(Machine::Loss::process);
  restart_later(machine);
}

void Nemesis::stop() { stop(any_machine()); }

void Nemesis::stop(Machine& machine) {
  if (!machine.serving()) return;
  note(FaultKind::shutdown, "stop", machine.name());
  machine.stop();
  // If it doesn't stop within five seconds, it is killed.
  later(seconds(5), [this, &machine, start = machine.starts()] {
    if (machine.starts() == start) machine.crash(Machine::Loss::process);
    restart_later(machine);
  });
}

void Nemesis::kill_all() {
  if (!random_.chance(1, 4)) return kill();
  note(FaultKind::power_loss, "power cut everywhere", "all");
  for (auto& machine : machines_) {
    cut_power(*machine);
    restart_later(*machine);
  }
}

void Nemesis::pause() {
  const env::Duration duration = a_while(seconds(10));
  pause(any_machine(), duration);
}

// Long enough for an election, and for leases to expire from the old leader's point of view.
void Nemesis::pause_leader() {
  if (Machine* const machine = leader()) pause(*machine, milliseconds(random_.between(1'000, 15'000)));
}

void Nemesis::pause(Machine& machine, env::Duration time) {
  if (machine.down() || machine.process()->paused()) return;
  note(FaultKind::pause, "pause", machine.name());
  machine.process()->pause();
  later(time, [&machine, start = machine.starts()] {
    if (machine.starts() == start && !machine.down()) machine.process()->resume();
  });
}

// Other clients load the I/O thread, so that changes arrive faster than its watchers catch up.
void Nemesis::busy_io_thread() {
  Machine& machine = any_machine();
  env::Instant& busy_until = fault_state(machine).busy_until;
  if (machine.down() || scheduler_.now() < busy_until) return;
  note("busy I/O thread", machine.name());
  const env::Duration time = milliseconds(random_.between(1, 100));
  const int64_t turns = random_.between(1, 100);
  busy_until = scheduler_.now() + time * turns;
  keep_busy(machine, time, turns);
}

// --- network ---

void Nemesis::partition() {
  note(FaultKind::partition, "partition", "some");
  std::vector<std::pair<Address, Address>> cut;
  const uint64_t sides = random_.next();
  for (size_t a = 0; a < machines_.size(); ++a)
    for (size_t b = 0; b < machines_.size(); ++b)
      if ((sides >> a & 1) != (sides >> b & 1)) cut.emplace_back(machines_[a]->address(), machines_[b]->address());
  for (const auto& [from, to] : cut) network_.block(from, to);
  later(a_while(seconds(20)), [this, cut = std::move(cut)] {
    for (const auto& [from, to] : cut) network_.unblock(from, to);
  });
}

void Nemesis::isolate() {
  const env::Duration duration = a_while(seconds(20));
  isolate(any_machine(), duration);
}

void Nemesis::isolate(Machine& machine, env::Duration time) {
  note(FaultKind::partition, "isolate", machine.name());
  for (auto& other : machines_) {
    network_.block(machine.address(), other->address());
    network_.block(other->address(), machine.address());
  }
  later(time, [this, &machine] {
    for (auto& other : machines_) {
      network_.unblock(machine.address(), other->address());
      network_.unblock(other->address(), machine.address());
    }
  });
}

// Isolates a machine and restarts all others meanwhile. Their Raft logs then begin at their last snapshots, so the
// machine needs a snapshot when it returns.
void Nemesis::leave_behind() {
  Machine& machine = any_machine();
  isolate(machine, milliseconds(random_.between(3'000, 20'000)));
  for (auto& other : machines_) {
    if (other.get() == &machine) continue;
    later(milliseconds(random_.between(2'000, 15'000)), [this, &other = *other] {
      if (other.down()) return;
      note(FaultKind::crash, "kill", other.name());
      other.crash(Machine::Loss::process);
      later(milliseconds(10), [this, &other] {
        if (other.down() && other.in_cluster()) start_machine(other);
      });
    });
  }
}

// When it returns, it applies many writes and compactions at once.
void Nemesis::keep_follower_away() {
  Machine& machine = *machines_[random_.below(machines_.size())];
  if (machine.down() || &machine == leader()) return;
  note(FaultKind::crash, "kill", machine.name());
  machine.crash(Machine::Loss::process);
  later(milliseconds(random_.between(5'000, 15'000)), [this, &machine] { restart_later(machine, {}); });
}

void Nemesis::one_way() {
  const Address from = any_machine().address();
  const Address to = any_machine().address();
  note("one way blocked", fmt::format("{} to {}", from.value, to.value));
  network_.block(from, to);
  later(a_while(seconds(20)), [this, from, to] { network_.unblock(from, to); });
}

void Nemesis::bad_link() {
  const Address from = any_machine().address();
  const Address to = any_machine().address();
  note(FaultKind::packet_loss, "bad link", fmt::format("{} to {}", from.value, to.value));
  LinkQuality quality = knobs_.link;
  quality.loss_ppm = static_cast<uint32_t>(random_.below(300'000));
  quality.slow_ppm = static_cast<uint32_t>(random_.below(300'000));
  quality.slow_max = milliseconds(random_.between(1, 5'000));
  if (random_.chance(1, 2)) quality.bytes_per_second = 1'000 << random_.below(10);
  if (random_.chance(1, 2)) quality.snapshot_bytes_per_second = 4'000 << random_.below(10);
  network_.set_quality(from, to, quality);
  later(a_while(seconds(30)), [this, from, to] { network_.set_quality(from, to, knobs_.link); });
}

void Nemesis::bad_network() {
  note(FaultKind::packet_loss, "bad network", "all");
  LinkQuality quality = knobs_.link;
  quality.loss_ppm = static_cast<uint32_t>(random_.below(200'000));
  quality.duplicate_ppm = static_cast<uint32_t>(random_.below(200'000));
  quality.reorder_ppm = static_cast<uint32_t>(random_.below(200'000));
  quality.slow_max = milliseconds(random_.between(1, 2'000));
  if (random_.chance(1, 3)) quality.snapshot_bytes_per_second = 4'000 << random_.below(10);
  network_.set_quality(quality);
  later(a_while(seconds(30)), [this] { network_.set_quality(knobs_.link); });
}

// --- clocks ---

void Nemesis::clock_rate() {
  Machine& machine = any_machine();
  note(FaultKind::clock_drift, "clock at another rate", machine.name());
  machine.clock().set_rate(random_.between(kFaultMillion / 2, 2 * kFaultMillion));
}

void Nemesis::clock_jump() {
  Machine& machine = any_machine();
  note(FaultKind::clock_jump, "clock jumps", machine.name());
  if (random_.chance(1, 2)) {
    clocks_jumped_ = true;
    machine.clock().jump(a_while(seconds(30)));
  } else {
    machine.clock().jump_wall(env::Duration(random_.between(-3'600'000'000'000, 3'600'000'000'000)));
  }
}

void Nemesis::heal() {
  over_ = true;
  election_faults_.call_off();
  network_.heal();
  network_.set_quality(knobs_.link);
  for (size_t i = 0; i < machines_.size(); ++i) {
    Machine& machine = *machines_[i];
    machine.disk().set_faults({});
    machine.disk().set_hook(nullptr);
    machine.clock().set_rate(kFaultMillion);
    fault_states_[i].disk = Disk::good;
    fault_states_[i].stalls.clear();
    if (machine.stopping()) machine.crash(Machine::Loss::process);
    if (!machine.in_cluster()) continue;
    if (machine.down()) {
      start_machine(machine);
    } else if (machine.process()->paused()) {
      machine.process()->resume();
    }
  }
}

// Injects faults at critical points of an election (nemesis.h).

using std::chrono::milliseconds;
using std::chrono::seconds;

void Nemesis::arm() {
  using enum ElectionFaultInjector::Trigger;
  static constexpr std::pair<ElectionFaultInjector::Trigger, std::string_view> kTriggers[] = {
      {vote_given, "voters"},
      {votes_requested, "candidates"},
      {leader_elected, "leaders"},
      {leader_elected, "leaders"}};
  const auto& [trigger, whom] = kTriggers[random_.below(std::size(kTriggers))];
  note("ambush", whom);
  election_fault_style_ = random_.below(5);
  election_fault_time_ = a_while(seconds(10));
  election_faults_.arm(trigger, scheduler_.now() + a_while(seconds(60)));
}

void Nemesis::inject_election_fault(MemberId whom, ElectionFaultInjector::Trigger trigger) {
  const auto found =
      std::find_if(machines_.begin(), machines_.end(), [whom](const auto& m) { return m->id() == whom; });
  if (found == machines_.end() || (*found)->down()) return;
  Machine& machine = **found;
  if (trigger == ElectionFaultInjector::Trigger::votes_requested) return overthrow(machine);
  if (trigger == ElectionFaultInjector::Trigger::changes_sent) return tear_next_write(machine);
  ++faults_;
  // A restart makes the member forget unsaved votes. It returns early enough to get another vote request.
  if (trigger == ElectionFaultInjector::Trigger::vote_given || election_fault_style_ == 0) {
    note(FaultKind::power_loss, "power cut from ambush", machine.name());
    cut_power(machine);
    return restart_later(machine, random_.chance(2, 3) ? env::Duration(milliseconds(100)) : seconds(10));
  }
  if (election_fault_style_ == 1) return pause(machine, a_while(seconds(10)));
  isolate(machine, election_fault_style_ == 2 ? a_while(seconds(10)) : election_fault_time_);
}

// Checks that a candidate saves its vote before it requests others. From now on its disk hangs. If it became leader
// without saving, only some members would learn of it, and after the power cut it would have forgotten its vote while
// the others still follow.
void Nemesis::overthrow(Machine& machine) {
  FaultState& p = fault_state(machine);
  if (p.disk != Disk::good) return;
  ++faults_;
  p.disk = Disk::hung;
  std::vector<Address> deaf;
  for (auto& other : machines_)
    if (other.get() != &machine && random_.chance(1, 2)) deaf.push_back(other->address());
  // After the vote requests were delivered.
  const int64_t asked = knobs_.link.delay_max.count();
  later(env::Duration(random_.between(asked / 2, 2 * asked)), [this, from = machine.address(), deaf] {
    for (const Address& to : deaf) network_.block(from, to);
  });
  later(env::Duration(random_.between(2 * asked, 20 * asked)), [this, &machine, &p, deaf, start = machine.starts()] {
    for (const Address& to : deaf) network_.unblock(machine.address(), to);
    p.disk = Disk::good;
    if (machine.starts() != start || machine.down()) return;
    note(FaultKind::power_loss, "power cut of a candidate", machine.name());
    cut_power(machine);
    restart_later(machine, milliseconds(100));
  });
}

}  // namespace holdfast::sim
