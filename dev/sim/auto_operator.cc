#include "sim/auto_operator.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"
#include "sim/data_copies.h"

namespace holdfast::sim {

namespace {

using std::chrono::seconds;

constexpr env::Duration kDeliveryMax = seconds(4);
// A member that is paused, or whose disk hangs, may act on a list for this long after it was replaced.
constexpr env::Duration kListUsedMax = seconds(40);

}  // namespace

AutoOperator::AutoOperator(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const Knobs& knobs,
                           Logger& log, std::function<void(std::string)> violation)
    : scheduler_(scheduler),
      machines_(machines),
      knobs_(knobs),
      log_(log),
      violation_(std::move(violation)),
      random_(scheduler.random().fork()),
      is_reckless_(random_.chance(1, 144)),
      lists_(1),
      delivered_(machines.size()) {
  for (const auto& machine : machines_)
    if (machine->is_wanted) lists_.front().list.insert(machine.get());
}

void AutoOperator::start() {
  if (is_reckless_) log_.warn("the operator may wipe a majority");
  // The cluster is bootstrapped at about this time.
  if (random_.chance(1, 3))
    scheduler_.after(env::Duration(random_.between(1'500'000'000, 2'600'000'000)), [this] { wipe(); });
  act_later();
}

void AutoOperator::act_later() {
  scheduler_.after(seconds(1) + env::Duration(random_.between(0, 2 * knobs_.between_changes.count())), [this] {
    if (is_over_) return;
    random_.chance(1, 2) ? wipe() : change_list();
    act_later();
  });
}

void AutoOperator::on_applied(Machine& machine) {
  if (machine.is_detached() || machine.cluster_id() != cluster_) return;
  if (!holds_for_lists_in_use([&](const List& list) { return list.contains(&machine); }))
    unwanted_.insert(machine.id());
  for (const MemberId id : machine.last_cluster()->removed())
    if (removed_.insert(id).second) check_removal(id);
}

void AutoOperator::check_removal(MemberId id) {
  for (const auto& machine : machines_) {
    if (machine->id() != id || machine->may_lose_id || machine->is_detached() || unwanted_.contains(id)) continue;
    // A silent learner makes room for the next one.
    const auto needs_its_place = [&](const Machine* other) {
      return other != machine.get() && !promoted_.contains(id) &&
             (!promoted_.contains(other->id()) || other->may_lose_id);
    };
    if (holds_for_lists_in_use([&](const List& list) {
          return list.contains(machine.get()) && std::ranges::none_of(list, needs_its_place);
        }))
      violation_(fmt::format("{} is removed, although it is wanted and has its data", machine->name()));
  }
}

void AutoOperator::on_gives_up_id(Machine& machine) {
  if (removed_.contains(machine.id()) || machine.may_lose_id || machine.cluster_id() != cluster_) return;
  if (find_loss(machine, machines_)) return;  // nobody can repair it
  // A new member has lost its first snapshot, or has nobody to ask whether it was removed.
  const bool has_peers =
      holds_for_lists_in_use([&](const List& list) { return list.contains(&machine) && list.size() > 1; });
  if (!machine.last_applied() && (!machine.disk().damage().empty() || !has_peers)) return;
  violation_(fmt::format("{} gives up its ID, although it is a member and has its data", machine.name()));
}

void AutoOperator::on_step(const raft::Raft& raft) {
  if (raft.state() != raft::StateType::leader) return;
  for (const auto& machine : machines_) {
    if (machine->id() != raft.id() || !machine->running()) continue;
    const ClusterId cluster = machine->member().info().cluster_id();
    if (cluster_ && cluster != cluster_) violation_(fmt::format("{} leads a second cluster", machine->name()));
    cluster_ = cluster;
    last_voters_ = machine->member().info().cluster()->voters();
    promoted_.insert(last_voters_.begin(), last_voters_.end());
    last_applied_ = machine->member().info().applied();
  }
}

bool AutoOperator::holds_for_lists_in_use(absl::FunctionRef<bool(const List&)> condition) const {
  return std::ranges::all_of(lists_, [&](const Published& each) {
    return each.replaced <= scheduler_.now() - kListUsedMax || condition(each.list);
  });
}

Machine* AutoOperator::most_advanced() const {
  Machine* best = nullptr;
  for (const auto& machine : machines_) {
    if (!machine->serving() || (cluster_ && machine->member().info().cluster_id() != cluster_)) continue;
    if (best == nullptr || machine->member().info().applied() > best->member().info().applied()) best = machine.get();
  }
  return best;
}

std::vector<MemberId> AutoOperator::current_voters() const {
  Machine* const best = most_advanced();
  if (best == nullptr) return last_voters_;
  std::vector<MemberId> voters = best->member().info().cluster()->voters();
  // The last voter may have lost power before persisting that it is the only one. No leader can tell it (docs/auto.md).
  for (const auto& machine : machines_)
    if (voters == std::vector{machine->id()} && machine->serving())
      voters = machine->member().info().cluster()->voters();
  return voters;
}

bool AutoOperator::has_lost_majority() const {
  const auto is_intact = [&](MemberId id) { return std::ranges::contains(machines_, id, &Machine::id); };
  const auto lacks_majority = [&](const std::vector<MemberId>& voters) {
    return 2 * std::ranges::count_if(voters, is_intact) <= std::ssize(voters);
  };
  // If all up-to-date members are lost, one that was removed long ago may be the most advanced.
  Machine* const best = most_advanced();
  const bool is_outdated = best != nullptr && best->member().info().applied() < last_applied_;
  return lacks_majority(current_voters()) || (is_outdated && lacks_majority(last_voters_));
}

bool AutoOperator::has_majority_without(const Machine* lost) const {
  if (most_advanced() == nullptr) return false;
  const std::vector<MemberId> voters = current_voters();
  const auto left = std::ranges::count_if(machines_, [&](const auto& machine) {
    return machine.get() != lost && !machine->is_detached() && std::ranges::count(voters, machine->id()) != 0;
  });
  return 2 * static_cast<size_t>(left) > voters.size();
}

bool AutoOperator::may_lose_data(const Machine& machine) const {
  if (!machine.has_had_data()) return true;
  if (!cluster_) return is_reckless_ || (wipes_ == 0 && knobs_.members >= 3);
  const auto is_anchor = [&](const Machine* other) { return other != &machine && other->has_had_data(); };
  return (is_reckless_ || has_majority_without(&machine)) && !is_anything_lost(machines_, &machine) &&
         holds_for_lists_in_use([&](const List& list) { return std::ranges::any_of(list, is_anchor); });
}

void AutoOperator::mount(Machine& machine, Machine::Volume volume, FaultKind kind) {
  const bool is_opening =
      !machine.down() && !machine.running() && machine.boot_state() != member::Boot::State::waiting_for_cluster;
  if (is_over_ || is_opening || machine.is_detached() || !may_lose_data(machine)) return;
  log_.warn("a volume is mounted", {{"machine", machine.name()}, {"member", machine.id()}, {"volume", volume.id}});
  injected_.insert(kind);
  machine.mount(std::move(volume));
}

// A member that the quorum needs doesn't restart by itself, but it must report its state.
void AutoOperator::finish() {
  is_over_ = true;
  scheduler_.after(seconds(120), [this] { list_donor(); });
  scheduler_.after(seconds(30), [this] {
    for (const auto& machine : machines_) {
      if (!machine->is_detached()) continue;
      if (machine->serving() && !machine->member().status().is_detached)
        violation_(fmt::format("{} hasn't noticed that its directory was replaced", machine->name()));
      machine->crash(Machine::Loss::process);
      machine->start();
    }
  });
}

void AutoOperator::wipe() {
  Machine& machine = *machines_[random_.below(machines_.size())];
  const Machine& other = *machines_[random_.below(machines_.size())];
  constexpr FaultKind kKinds[] = {FaultKind::wiped_disk, FaultKind::late_mount, FaultKind::late_mount,
                                  FaultKind::unmount, FaultKind::wrong_volume};
  const FaultKind kind = kKinds[cluster_ ? random_.below(std::size(kKinds)) : 0];
  if (kind == FaultKind::unmount) return mount(machine, {}, kind);
  if (!may_lose_data(machine)) return;
  log_.warn("a disk is replaced", {{"machine", machine.name()}, {"member", machine.id()}});
  ++wipes_;
  machine.crash(Machine::Loss::power);
  if (kind == FaultKind::late_mount)
    scheduler_.after(
        env::Duration(random_.between(0, 30'000'000'000) >> random_.below(5)),
        [this, &machine, kind, volume = machine.copy_volume()]() mutable { mount(machine, std::move(volume), kind); });
  machine.wipe();
  // Unless the other machine is serving, it may hold an old copy of this machine's volume, which makes this a rollback.
  if (kind == FaultKind::wrong_volume && !other.expects_corruption && !other.is_detached() &&
      (other.serving() || !other.has_had_data()))
    mount(machine, {.disk = other.copy_volume().disk, .has_lost_fsyncs = !other.serving()}, kind);
  scheduler_.after(env::Duration(random_.between(0, 3'000'000'000) >> random_.below(8)), [&machine] {
    if (machine.down()) machine.start();
  });
}

void AutoOperator::change_list() {
  if (!cluster_) return;
  List list = lists_.back().list;
  for (uint64_t changes = 1 + random_.below(4); changes > 0; --changes)
    if (const Machine* machine = machines_[random_.below(machines_.size())].get(); list.erase(machine) == 0)
      list.insert(machine);
  if (std::ranges::none_of(list, &Machine::has_had_data)) return;
  publish(std::move(list));
}

// A member that repairs its data can't find the cluster if all peers that it knows were replaced, and the list names no
// running member either. The operator must list one (docs/decisions/0116).
void AutoOperator::list_donor() {
  List list = lists_.back().list;
  const bool is_stranded = std::ranges::any_of(machines_, [this](const auto& each) {
    const bool is_needed = each->is_wanted || std::ranges::count(current_voters(), each->id()) != 0;
    const bool knows_running_peer = each->last_applied() && each->last_cluster() != nullptr &&
                                    !has_damaged_database(*each) &&
                                    std::ranges::any_of(machines_, [&](const auto& peer) {
                                      return peer->serving() && each->last_cluster()->find(peer->id()) != nullptr;
                                    });
    return is_needed && each->boot_state() == member::Boot::State::repairing && !knows_running_peer;
  });
  const Machine* const donor = most_advanced();
  if (donor == nullptr || !is_stranded || std::ranges::any_of(list, &Machine::serving)) return;
  list.insert(donor);
  publish(std::move(list));
}

void AutoOperator::publish(List list) {
  std::string text;
  for (const auto& machine : machines_) {
    machine->is_wanted = list.contains(machine.get());
    if (!machine->is_wanted) unwanted_.insert(machine->id());
    if (machine->is_wanted) text += fmt::format("{}={} ", machine->name(), machine->peer_url());
  }
  log_.warn("the list changes", {{"wanted", text}});
  lists_.back().replaced = scheduler_.now() + kDeliveryMax;
  lists_.push_back({std::move(list)});
  for (size_t i = 0; i < machines_.size(); ++i)
    scheduler_.after(env::Duration(random_.between(0, kDeliveryMax.count())),
                     [this, i, text, number = lists_.size() - 1] {
                       if (delivered_[i] > number) return;
                       delivered_[i] = number;
                       machines_[i]->members_file = text;
                     });
}

bool AutoOperator::settled() const {
  const List& wanted = lists_.back().list;
  return std::ranges::all_of(machines_, [&](const auto& machine) {
    if (!machine->is_wanted) return true;
    if (!machine->serving() || machine->is_detached()) return false;
    const auto cluster = machine->member().info().cluster();
    const std::vector<MemberId> voters = cluster->voters();
    return cluster->members().size() == wanted.size() && std::ranges::all_of(wanted, [&](const Machine* each) {
             return std::ranges::count(voters, each->id()) == 1;
           });
  });
}

}  // namespace holdfast::sim
