#include "sim/administrator.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "sim/data_copies.h"

namespace holdfast::sim {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr env::Duration kTick = milliseconds(200);
// After this time no response is expected: several times ReqTimeout and the network delay.
constexpr env::Duration kResponseMax = seconds(30);
// After healing, a proposed change is committed and visible within this time.
constexpr env::Duration kQuiet = seconds(3);
// Longest time to prepare a new machine or to wipe a removed one, in nanoseconds.
constexpr int64_t kHandlingMax = 4'000'000'000;

}  // namespace

Administrator::Administrator(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                             const Knobs& knobs, Logger& log)
    : scheduler_(scheduler), machines_(machines), knobs_(knobs), log_(log), random_(scheduler.random().fork()) {
  for (const auto& machine : machines_)
    if (machine->in_cluster()) begun_.insert(machine->id());
}

void Administrator::start() {
  if (knobs_.between_changes.count() == 0 || knobs_.config.is_auto()) return;
  tick();
}

void Administrator::finish() {
  over_ = true;
  unsettled_ = scheduler_.now();
}

bool Administrator::settled() const {
  return knobs_.between_changes.count() == 0 || (under_way_ == 0 && scheduler_.now() - unsettled_ > kQuiet);
}

Administrator::View Administrator::view() const {
  View best;
  Index applied;
  for (const auto& machine : machines_) {
    if (!machine->serving()) continue;
    const consensus::MemberInfo& info = machine->member().info();
    if (best != nullptr && info.applied() <= applied) continue;
    best = info.cluster();
    applied = info.applied();
  }
  return best;
}

Machine* Administrator::machine_of(MemberId id) const {
  for (const auto& machine : machines_)
    if (machine->in_cluster() && machine->id() == id) return machine.get();
  return nullptr;
}

Machine* Administrator::machine_at(const std::vector<std::string>& urls) const {
  for (const auto& machine : machines_)
    if (!urls.empty() && machine->peer_url() == urls.front()) return machine.get();
  return nullptr;
}

membership::InitialCluster Administrator::initial_cluster() const {
  membership::InitialCluster cluster;
  const View seen = view();
  if (seen == nullptr) return cluster;
  for (const auto& [id, member] : seen->members())
    if (const Machine* machine = machine_at(member.peer_urls)) cluster[machine->name()] = member.peer_urls;
  if (const membership::MemberRecord* alias = alias_in(*seen)) cluster["alias"] = alias->peer_urls;
  return cluster;
}

void Administrator::tick() {
  if (const View cluster = view()) {
    reconcile(*cluster);
    // Nobody can join without a cluster version. As in etcd, a member that was added but doesn't run may prevent the
    // decision about it.
    if ((!over_ || alias_in(*cluster) != nullptr) && cluster->version() && scheduler_.now() >= next_change_) {
      next_change_ = scheduler_.now() + env::Duration(random_.between(100'000'000, 2 * knobs_.between_changes.count()));
      change(*cluster);
    }
  }
  scheduler_.after(kTick, [this] { tick(); });
}

void Administrator::reconcile(const membership::RaftCluster& cluster) {
  for (const auto& [id, member] : cluster.members()) {
    if (machine_of(id) != nullptr || begun_.contains(id)) continue;
    unsettled_ = scheduler_.now();
    Machine* machine = machine_at(member.peer_urls);  // null: was added by mistake
    // The machine may still belong to a removed member. Then it must be wiped first.
    if (machine != nullptr && !machine->in_cluster()) begin(*machine, id);
  }
  for (const auto& machine : machines_) {
    if (!machine->in_cluster()) continue;
    if (!removal_is_known(machine->id())) {
      // A removed leader may have stopped before any other member learned of the removal, and its vote may be needed. A
      // supervisor restarts it.
      if (machine->down() && machine->was_told_of_removal()) machine->start();
      continue;
    }
    unsettled_ = scheduler_.now();
    if (going_.insert(machine->id()).second)
      scheduler_.after(env::Duration(random_.between(0, kHandlingMax)), [this, &m = *machine, id = machine->id()] {
        going_.erase(id);
        if (m.id() == id) take_out(m);  // unless the nemesis has removed it from the run
      });
  }
}

void Administrator::begin(Machine& machine, MemberId id) {
  log_.info("a machine joins", {{"machine", machine.name()}, {"member", id}});
  ++counts_.joined;
  begun_.insert(id);
  machine.join(id);
  scheduler_.after(env::Duration(random_.between(0, kHandlingMax)), [&machine, life = machine.lives()] {
    if (machine.in_cluster() && machine.lives() == life && machine.down()) machine.start();
  });
}

bool Administrator::removal_is_known(MemberId id) const {
  return std::any_of(machines_.begin(), machines_.end(), [id](const auto& other) {
    if (!other->serving() || other->id() == id) return false;
    const View cluster = other->member().info().cluster();
    return cluster->is_removed(id) && !cluster->is_removed(other->id());
  });
}

void Administrator::take_out(Machine& machine) {
  log_.info("a machine is taken out", {{"machine", machine.name()}, {"member", machine.id()}});
  ++counts_.left;
  machine.crash(Machine::Loss::power);
  machine.leave();
}

template <class Map>
MemberId Administrator::any_of(const Map& members) {
  if (members.empty()) return {};
  auto chosen = members.begin();
  std::advance(chosen, random_.below(members.size()));
  if constexpr (requires { chosen->first; }) {
    return chosen->first;
  } else {
    return *chosen;
  }
}

// Two removals at once could leave the cluster to a voter that has just been removed.
bool Administrator::may_remove(const membership::RaftCluster& cluster, MemberId id) const {
  const membership::MemberRecord* member = cluster.find(id);
  if (member == nullptr || is_anything_lost(machines_, machine_of(id))) return false;
  const size_t voters = cluster.voters().size();
  return member->is_learner || voters > 3 || (voters > 1 && under_way_ == 0);
}

void Administrator::remove(MemberId id) {
  send_request("remove", [id](member::Member& member, const consensus::CallContext& context,
                              ResponseCallback on_response) {
    member.cluster_services().membership.remove(
        context, id, [on_response = std::move(on_response)](auto members) mutable { on_response(members.status()); });
  });
}

const membership::MemberRecord* Administrator::alias_in(const membership::RaftCluster& cluster) const {
  if (!knobs_.address_mistakes) return nullptr;
  for (const auto& [id, member] : cluster.members())
    for (const auto& machine : machines_)
      if (member.peer_urls.front() == machine->alias_url()) return &member;
  return nullptr;
}

void Administrator::add_alias() {
  const Machine& machine = *machines_[random_.below(machines_.size())];
  if (!machine.running()) return;
  const auto role =
      random_.chance(1, 2) ? server::MembershipChanges::Role::learner : server::MembershipChanges::Role::voter;
  send_request("add by mistake",
               [url = machine.alias_url(), role](member::Member& member, const consensus::CallContext& context,
                                                 ResponseCallback on_response) {
                 member.cluster_services().membership.add(
                     context, {url}, role,
                     [on_response = std::move(on_response)](auto added) mutable { on_response(added.status()); });
               });
}

void Administrator::change(const membership::RaftCluster& cluster) {
  // The member added by mistake never votes, so remove it before any other change.
  if (const membership::MemberRecord* alias = alias_in(cluster)) return remove(alias->id);
  if (knobs_.address_mistakes && cluster.voters().size() >= 3 && under_way_ == 0 && random_.chance(1, 3))
    return add_alias();
  const std::vector<MemberId> learners = cluster.learners();
  const MemberId any = any_of(cluster.members());
  const size_t members = cluster.members().size();
  switch (random_.below(6)) {
    case 0:
    case 1:
      if (members < static_cast<size_t>(knobs_.members_max)) return add(cluster);
      [[fallthrough]];
    case 2:
      if (may_remove(cluster, any)) remove(any);
      return;
    case 3:
    case 4:
      if (!learners.empty() && !knobs_.learners_stay)
        return send_request(
            "promote",
            [id = any_of(learners)](member::Member& member, const consensus::CallContext& context,
                                    ResponseCallback on_response) {
              member.cluster_services().membership.promote(
                  context, id, "",
                  [on_response = std::move(on_response)](auto members) mutable { on_response(members.status()); });
            },
            &counts_.promoted);
      return;
    default:
      return send_request(
          "move leadership",
          [any](member::Member& member, const consensus::CallContext& context, ResponseCallback on_response) {
            member.cluster_services().transfer.move(
                context, any,
                [on_response = std::move(on_response)](const absl::Status& status) mutable { on_response(status); });
          },
          &counts_.moved);
  }
}

void Administrator::add(const membership::RaftCluster& cluster) {
  std::vector<std::string> free;
  for (const auto& machine : machines_) {
    const bool listed = std::any_of(cluster.members().begin(), cluster.members().end(),
                                    [&](const auto& m) { return machine_at(m.second.peer_urls) == machine.get(); });
    // A machine that is still to be wiped may be chosen already.
    if (!listed) free.push_back(machine->peer_url());
  }
  if (free.empty()) return;
  const bool learns = random_.chance(1, 2) || knobs_.learners_stay;
  const auto role = learns ? server::MembershipChanges::Role::learner : server::MembershipChanges::Role::voter;
  send_request("add", [url = free[random_.below(free.size())], role](
                          member::Member& member, const consensus::CallContext& context, ResponseCallback on_response) {
    member.cluster_services().membership.add(
        context, {url}, role,
        [on_response = std::move(on_response)](auto added) mutable { on_response(added.status()); });
  });
}

void Administrator::send_request(std::string_view what, Request request, uint64_t* acknowledged) {
  std::vector<Machine*> serving;
  for (const auto& machine : machines_)
    if (machine->serving()) serving.push_back(machine.get());
  if (serving.empty()) return;
  Machine& machine = *serving[random_.below(serving.size())];
  log_.info("asks for a change", {{"what", what}, {"at", machine.name()}});
  ++counts_.asked;
  ++under_way_;
  unsettled_ = scheduler_.now();
  // Shared by the response and the timeout.
  auto on_response =
      std::make_shared<ResponseCallback>([this, what = std::string(what), acknowledged](const absl::Status& status) {
        --under_way_;
        unsettled_ = scheduler_.now();
        if (status.ok() && acknowledged != nullptr) ++*acknowledged;
        log_.info("answer", {{"what", what}, {"status", message(status)}});
        scheduler_.note(static_cast<uint64_t>(status.code()));
      });
  const auto respond = [on_response](const absl::Status& status) {
    if (*on_response) std::exchange(*on_response, nullptr)(status);
  };
  scheduler_.after(kResponseMax, [respond] { respond(absl::UnknownError("no answer")); });
  machine.rpc().post([&machine, respond, request = std::move(request)]() mutable {
    request(machine.member(), machine.root_context(), respond);
  });
}

}  // namespace holdfast::sim
