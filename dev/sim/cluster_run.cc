#include "sim/cluster_run.h"

#include <algorithm>
#include <cstdio>
#include <string>
#include <utility>

#include "apply/alarm_store.h"
#include "base/check.h"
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
                             [this](Machine& m, const std::string& message) { on_ended(m, message); },
                             [this](Machine& m) { on_task(m); },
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
                             /*ends_after_loss=*/!knobs_.config.is_auto()};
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

bool ClusterRun::last_voter_is_stranded() const {
  const auto can_vote = [this](MemberId id) {
    return std::ranges::any_of(machines_, [id](const auto& each) {
      return each->id() == id && !each->exits_as_removed() && !(each->serving() && each->member().is_removed(id));
    });
  };
  return std::ranges::any_of(machines_, [&](const auto& last) {
    if (!last->serving()) return false;
    const std::vector<MemberId> voters = last->member().info().cluster()->voters();
    if (voters.size() != 2 || std::ranges::count(voters, last->id()) == 0) return false;
    const MemberId other = voters[voters.front() == last->id() ? 1 : 0];
    const auto& log = last->member().node().raft().log();
    const auto uncommitted = log.entries(log.committed() + 1, UINT64_MAX);
    return !can_vote(other) && std::any_of(uncommitted->begin(), uncommitted->end(), [&](const raft::Entry& entry) {
      const auto change = raft::decode_conf_change(entry.data);
      return entry.type == raft::EntryType::conf_change && change.ok() && change->node_id == other &&
             change->type == raft::ConfChangeType::remove_node;
    });
  });
}

// A voter whose disk has lost fsyncs was given up or can't vote, and after a membership change the quorum needs it.
bool ClusterRun::quorum_needs_lost_voter() const {
  const auto& best = *std::ranges::max_element(
      machines_, {}, [](const auto& each) { return each->serving() ? each->member().info().applied() + 1 : Index(0); });
  if (!best->serving() || std::ranges::none_of(machines_, &Machine::has_lost_fsyncs)) return false;
  const std::vector<MemberId> voters = best->member().info().cluster()->voters();
  const auto able = std::ranges::count_if(machines_, [&](const auto& each) {
    return std::ranges::count(voters, each->id()) != 0 &&
           !(each->has_lost_fsyncs && each->serving() && each->member().status().lacks_entries);
  });
  return 2 * able <= std::ssize(voters);
}

bool ClusterRun::cannot_recover() {
  if (last_voter_is_stranded()) return true;
  // Otherwise a quorum has had intact disks all along.
  if (knobs_.between_changes.count() == 0 && !nemesis_->corrupts_all()) return false;
  report_.lost_data = find_lost_data(machines_);
  return !report_.lost_data.empty() || quorum_needs_lost_voter();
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
    if (machines_[i]->in_cluster() && machines_[i]->is_wanted) found.push_back(i);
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

void ClusterRun::on_ended(Machine& machine, const std::string& message) {
  log_.warn("ended by itself", {{"member", machine.name()}, {"message", message}});
  if (!nemesis_->excuses(machine, message)) violate(fmt::format("{} ended by itself: {}", machine.name(), message));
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
  administrator_->finish();
  if (auto_operator_) auto_operator_->finish();
  run_for(seconds(5));
  stop_clients();
  if (scheduler_.stopped() || scheduler_.now() >= end) return;
  converge();
  look_for_alarms();
  if (!scheduler_.stopped()) judge();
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
  return report_;
}

}  // namespace holdfast::sim
