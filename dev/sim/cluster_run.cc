#include "sim/cluster_run.h"

#include <algorithm>
#include <cstdio>
#include <string>
#include <utility>

#include "apply/alarm_store.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "fmt/format.h"
#include "sim/data_copies.h"
#include "sim/peer_traffic.h"

namespace holdfast::sim {

void TraceLog::write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char*, int) {
  std::string text = fmt::format("{:14.6f} {:5} {}", static_cast<double>(scheduler_.now().nanoseconds) / 1e9,
                                 to_string(level), message);
  for (const LogField& field : fields) text += fmt::format(" {}={}", field.name, field.json);
  text += '\n';
  std::fwrite(text.data(), 1, text.size(), stderr);
}

using std::chrono::seconds;

ClusterRun::ClusterRun(const SimOptions& options, DrawKnobs draw)
    : options_(options),
      scheduler_(options.seed),
      log_(scheduler_, options.trace),
      knobs_(draw(scheduler_.random(), options)),
      network_(scheduler_),
      configurations_(Index(static_cast<uint64_t>(knobs_.members))) {
  checks_invariants = true;
  report_.seed = options.seed;
  report_.members = knobs_.members;
  network_.set_quality(knobs_.link);
  const Machine::World world{scheduler_,
                             network_,
                             log_,
                             invariants_,
                             configurations_,
                             [this](std::string what) { violate(std::move(what)); },
                             [this](Machine& m) { on_ended(m); },
                             [this](Machine& m) {
                               if (auto_operator_) auto_operator_->on_applied(m);
                               on_task(m);
                             },
                             [this](MemberId id) { return find(id); },
                             [this](const std::string& url) { return find_url(url); },
                             [this] { return administrator_->initial_cluster(); },
                             [this](Machine& m) {
                               if (knobs_.refused_dials) refuse_dials(scheduler_, network_, m, machines_);
                             },
                             [this](const raft::Raft& raft) {
                               if (auto_operator_) auto_operator_->on_step(raft);
                               if (knobs_.config.learner_serves_clients && !raft.tracker().config.learners.empty())
                                 report_.features.set(Feature::learners);
                               check_voters(raft);
                               on_step(raft);
                             },
                             /*ends_after_loss=*/!knobs_.config.is_auto(),
                             [this](Machine& m) { auto_operator_->on_gives_up_id(m); },
                             std::bind_front(&ClusterRun::on_write, this)};
  for (int i = 0; i < knobs_.machines; ++i)
    machines_.push_back(
        std::make_unique<Machine>(world, Address{static_cast<uint32_t>(i)},
                                  i < knobs_.members ? Machine::Role::initial_member : Machine::Role::spare,
                                  config_of(knobs_, i), knobs_.wiring, knobs_.snapshot_piece_bytes, knobs_.process));
  for (auto& machine : machines_) machine->detects_stalls = knobs_.detects_stalls;
}

ClusterRun::~ClusterRun() = default;

Machine* ClusterRun::find(MemberId id) {
  for (const auto& machine : machines_)
    if (machine->in_cluster() && id && machine->id() == id) return machine.get();
  return nullptr;
}

Machine* ClusterRun::find_url(const std::string& url) {
  for (const auto& machine : machines_)
    if (machine->peer_url() == url || machine->alias_url() == url) return machine.get();
  return nullptr;
}

// Majorities overlap only if the configurations differ by one change. Raft doesn't campaign before it has applied the
// committed ones.
void ClusterRun::check_voters(const raft::Raft& raft) {
  if (raft.lead() != raft::kNone || !raft.tracker().config.voters.contains(raft.id())) return;
  const auto uncommitted = raft.log().entries(raft.log().committed() + 1, UINT64_MAX);
  if (uncommitted.ok() && std::ranges::count(*uncommitted, raft::EntryType::conf_change, &raft::Entry::type) > 1)
    violate(fmt::format("{:x} may campaign with voters that are two changes old", raft.id().value));
}

// The last voter may have lost power before persisting that it is the only one. No leader can tell it (docs/auto.md).
bool ClusterRun::is_stranded(Machine& last) const {
  if (!last.serving()) return false;
  const std::vector<MemberId> voters = last.member().info().cluster()->voters();
  if (voters.size() != 2 || !std::ranges::contains(voters, last.id())) return false;
  const MemberId other = voters[voters.front() == last.id() ? 1 : 0];
  const bool can_vote = std::ranges::any_of(machines_, [other](const auto& each) {
    return each->id() == other && !each->exits_as_removed() && !(each->serving() && each->member().is_removed(other));
  });
  const auto& log = last.member().node().raft().log();
  const auto uncommitted = log.entries(log.committed() + 1, UINT64_MAX);
  return !can_vote && std::ranges::any_of(*uncommitted, [&](const raft::Entry& entry) {
    const auto change = raft::decode_conf_change(entry.data);
    return entry.type == raft::EntryType::conf_change && change.ok() && change->node_id == other &&
           change->type == raft::ConfChangeType::remove_node;
  });
}

// A voter whose disk has lost fsyncs was given up or must not vote, and a membership change may have made it necessary.
bool ClusterRun::can_form_quorum() const {
  if (auto_operator_ && auto_operator_->has_lost_majority()) return false;
  const membership::RaftCluster* const cluster = newest_cluster(machines_);
  if (cluster == nullptr) return std::ranges::none_of(machines_, &Machine::is_held_down);
  const std::vector<MemberId> voters = cluster->voters();
  const auto able = std::ranges::count_if(machines_, [&](const auto& each) {
    return std::ranges::contains(voters, each->id()) && !each->is_held_down &&
           !(each->has_lost_fsyncs && each->serving() && each->member().status().lacks_entries);
  });
  const bool has_lost_voter =
      std::ranges::any_of(machines_, [](const auto& each) { return each->has_lost_fsyncs || each->is_held_down; });
  return !has_lost_voter || 2 * able > std::ssize(voters);
}

void ClusterRun::excuse(Excuse excuse, std::string subject) {
  log_.warn("excused", {{"excuse", name_of(excuse)}, {"subject", subject}});
  UsedExcuse used{excuse, std::move(subject)};
  if (!std::ranges::contains(report_.excuses, used)) report_.excuses.push_back(std::move(used));
}

bool ClusterRun::is_excused(const Machine& machine) const {
  return std::ranges::any_of(report_.excuses, [&](const UsedExcuse& each) {
    return each.subject == machine.name() && is_loss_of_data(each.excuse);
  });
}

bool ClusterRun::files_are_intact() {
  return std::ranges::all_of(part_of_cluster(), [this](size_t i) {
    Machine& machine = *machines_[i];
    return !machine.expects_corruption || is_excused(machine) || forget_repaired_damage(machine);
  });
}

void ClusterRun::set_aside(Machine& machine) {
  on_set_aside(machine);
  machine.is_held_down = true;
  machine.crash(Machine::Loss::process);
}

// A member that serves despite its loss must still converge at first. Returns false if nobody has a new excuse.
bool ClusterRun::excuse_members() {
  for (const auto& machine : machines_)
    if (!machine->disk().damage().empty()) forget_repaired_damage(*machine);
  std::vector<std::pair<Machine*, Excuse>> found;
  for (const auto& machine : machines_) {
    if (!machine->id() || machine->is_held_down) continue;
    if (is_stranded(*machine))
      found.emplace_back(machine.get(), Excuse::stranded_voter);
    else if (const std::optional<Excuse> loss = find_loss(*machine, machines_))
      found.emplace_back(machine.get(), is_excused(*machine) ? Excuse::blocked_by_loss : *loss);
  }
  for (const auto& [machine, reason] : found) {
    excuse(reason, machine->name());
    if (!machine->serving() || !is_loss_of_data(reason)) set_aside(*machine);
  }
  return !found.empty();
}

// Lets the cluster converge. If it doesn't, tries again without what the excused members can't do.
void ClusterRun::recover() {
  for (std::string stuck = converge(); !stuck.empty() && !scheduler_.stopped(); stuck = converge()) {
    const bool waits = report_.excuses.empty() && !can_form_quorum();
    for (const auto& machine : machines_)
      if (waits && machine->serving() && machine->member().status().leads())
        violate(fmt::format("{} leads, although the quorum is lost", machine->name()));
    if (waits) excuse(Excuse::lost_quorum, "cluster");
    if (!waits && !excuse_members()) return violate(std::move(stuck));
    has_quorum_ = can_form_quorum();
    if (!has_quorum_) return;
  }
}

void ClusterRun::serve_without_minority() {
  const membership::RaftCluster* const cluster = newest_cluster(machines_);
  if (cluster == nullptr || scheduler_.stopped()) return;
  std::vector<Machine*> voters;
  for (const MemberId id : cluster->voters())
    if (Machine* const machine = find(id)) voters.push_back(machine);
  const size_t quorum = cluster->voters().size() / 2 + 1;
  std::vector<Machine*> minority;
  while (voters.size() > quorum) {
    Machine* const machine = voters[scheduler_.random().below(voters.size())];
    std::erase(voters, machine);
    minority.push_back(machine);
    log_.warn("stays down", {{"member", machine->name()}});
    machine->is_held_down = true;
    machine->crash(Machine::Loss::power);
  }
  if (minority.empty()) return;
  coverage_probe<"sim.minority_stays_down">();
  if (const std::string stuck = probe_members(); !stuck.empty()) violate("while a minority is down: " + stuck);
  for (Machine* const machine : minority) {
    machine->is_held_down = false;
    if (machine->in_cluster()) machine->start();
  }
}

void ClusterRun::report_coverage() {
  const cluster::MemberConfig& config = knobs_.config;
  const cluster::CorruptionChecks& checks = config.corruption_checks;
  EnumSet<Feature>& features = report_.features;
  features.set(Feature::auto_membership, config.is_auto());
  features.set(Feature::manual_membership, administrator_->counts().asked > 0);
  features.set(Feature::backup, machines_.front()->backup_store != nullptr);
  features.set(Feature::backend_quota, config.quota_backend_bytes > 0);
  features.set(Feature::prefix_quotas, !config.first_prefix_rules.empty());
  features.set(Feature::priorities, !knobs_.leader_priorities.empty());
  features.set(Feature::stall_detection, knobs_.detects_stalls);
  features.set(Feature::space_monitor, config.space_check_interval.count() > 0);
  features.set(Feature::corruption_checks, checks.initial || checks.compactions || checks.interval.count() > 0);
  features.set(Feature::auth, options_.auth);
  features.set(Feature::client_library, knobs_.clients.library);
  features.set(Feature::production, options_.production);
  report_.fault_kinds = nemesis_->injected();
  report_.fault_kinds.set(FaultKind::wiped_disk, report_.left > 0);
  if (auto_operator_)
    for (const FaultKind kind : auto_operator_->injected()) report_.fault_kinds.set(kind);
}

std::vector<size_t> ClusterRun::part_of_cluster() const {
  std::vector<size_t> found;
  for (size_t i = 0; i < machines_.size(); ++i)
    if (machines_[i]->in_cluster() && machines_[i]->is_wanted && !machines_[i]->is_held_down) found.push_back(i);
  return found;
}

void ClusterRun::add_nemesis() {
  nemesis_ = std::make_unique<Nemesis>(scheduler_, network_, machines_, knobs_, log_);
  administrator_ = std::make_unique<Administrator>(scheduler_, machines_, knobs_, log_);
  if (knobs_.config.is_auto())
    auto_operator_ = std::make_unique<AutoOperator>(scheduler_, machines_, knobs_, log_,
                                                    [this](std::string what) { violate(std::move(what)); });
}

void ClusterRun::violate(std::string what) {
  if (!report_.violation.empty()) return;
  log_.error("violation", {{"what", what}});
  report_.violation = std::move(what);
  scheduler_.stop();
}

void ClusterRun::on_ended(Machine& machine) {
  const std::string& message = machine.last_exit().message;
  log_.warn("ended by itself", {{"member", machine.name()}, {"message", message}});
  if (!nemesis_->explains_exit(machine)) violate(fmt::format("{} ended by itself: {}", machine.name(), message));
}

void ClusterRun::look_for_alarms() {
  for (const auto& machine : machines_) {
    if (!machine->serving()) continue;
    for (const apply::Alarm& alarm : machine->member().info().alarms())
      if (alarm.type == apply::AlarmType::corrupt)
        violate(fmt::format("{} has the alarm that {:x} is corrupt", machine->name(), alarm.member.value));
  }
}

void ClusterRun::run_phases() {
  const env::Instant end{options_.until.count()};
  const auto run_for = [&](env::Duration time) { scheduler_.run_until(std::min(end, scheduler_.now() + time)); };
  // The machines start at different times.
  for (auto& machine : machines_)
    scheduler_.after(env::Duration(scheduler_.random().between(0, 1'000'000'000)), [&machine] {
      if (machine->in_cluster() && machine->down()) machine->start();
    });
  if (auto_operator_) auto_operator_->start();
  run_for(seconds(2));
  start_clients();
  run_for(seconds(static_cast<int64_t>(scheduler_.random().below(6))));
  nemesis_->start();
  administrator_->start();
  const env::Instant chaos_end = scheduler_.now() + knobs_.chaos;
  while (!scheduler_.stopped() && scheduler_.now() < std::min(chaos_end, end)) {
    run_for(std::min<env::Duration>(seconds(10), chaos_end - scheduler_.now()));
    look();
    look_for_alarms();
  }
  nemesis_->heal();
  if (scheduler_.stopped() || scheduler_.now() >= end) return;
  // Otherwise a quorum may need the minority to repair its data, or to learn who the voters are.
  const bool is_any_quorum_able =
      knobs_.between_changes.count() == 0 && std::ranges::none_of(machines_, [](const auto& each) {
        return each->expects_corruption || each->has_lost_fsyncs;
      });
  if (knobs_.keeps_minority_down && is_any_quorum_able) serve_without_minority();
  administrator_->finish();
  if (auto_operator_) auto_operator_->finish();
  run_for(seconds(5));
  stop_clients();
  if (scheduler_.stopped() || scheduler_.now() >= end) return;
  recover();
  if (knobs_.keeps_minority_down && !is_any_quorum_able && has_quorum_ && report_.excuses.empty()) {
    serve_without_minority();
    recover();
  }
  look_for_alarms();
  if (!scheduler_.stopped()) judge();
  scheduler_.run_until(scheduler_.now() + env::Duration(1));  // reports a member that died while it was examined
}

SimReport ClusterRun::run() {
  try {
    run_phases();
  } catch (const ProcessDied& broken) {
    violate(broken.message);
  }
  report_.virtual_time = env::Duration(scheduler_.now().nanoseconds);
  report_.events = scheduler_.events();
  report_.faults = nemesis_->faults();
  report_.joined = administrator_->counts().joined;
  report_.left = auto_operator_ ? auto_operator_->wipes() : administrator_->counts().left;
  for (const auto& machine : machines_) {
    if (auto_operator_) report_.joined += machine->lives();
    report_.snapshots_sent += machine->snapshots_sent();
    report_.snapshots_installed += machine->snapshots_installed();
  }
  report_coverage();
  report_clients(report_);
  report_.digest = scheduler_.digest();
  // Kill all processes while the objects that their callbacks use still exist.
  for (auto& machine : machines_) machine->crash(Machine::Loss::process);
  scheduler_.shut_down();
  return report_;
}

}  // namespace holdfast::sim
