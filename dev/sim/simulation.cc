#include "sim/simulation.h"

#include <algorithm>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "fmt/format.h"
#include "mvcc/store.h"
#include "sim/checkers.h"
#include "sim/cluster_run.h"
#include "sim/data_copies.h"
#include "sim/linearizability.h"
#include "sim/restore_run.h"
#include "sim/rights.h"
#include "sim/simulated_backup.h"
#include "sim/space_model.h"
#include "sim/usage_check.h"
#include "sim/watch_clients.h"
#include "sim/workload.h"

namespace holdfast::sim {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Time limit for a healed cluster to converge: several times the sum of an election, the clients' timeouts and pending
// disk operations. It begins after the last membership change that had to be completed.
constexpr env::Duration kConvergeMax = seconds(120);
constexpr env::Duration kSettleMax = seconds(240);
// Time limit for the next lease to expire after all members agree: twice the longest TTL, because a new leader extends
// leases, and the time to revoke it.
constexpr env::Duration kLeasesEndMax = seconds(40);

// How long a cluster is observed after quorum loss, in case a second cluster appears.
constexpr env::Duration kWithoutMajority = seconds(40);

constexpr std::string_view kAllKeys("\0", 1);

class Simulation final : public ClusterRun {
 public:
  explicit Simulation(const SimOptions& options);

 private:
  void start_clients() override;
  void stop_clients() override;
  void look() override { compare_digests(); }
  std::string converge() override;
  std::string probe_members() override;
  void on_set_aside(Machine& machine) override { judge_keys(machine, /*may_lag=*/true); }
  void judge() override;
  void on_task(Machine& machine) override;
  void on_step(const raft::Raft& raft) override;
  UniqueFunction<void(const absl::Status&)> on_write(Machine& machine, std::string_view method,
                                                     const std::string& request) override {
    return space_.on_write(machine, method, request);
  }
  void report_clients(SimReport& report) override;

  bool agree() const;
  // Largest number of leases on any member.
  size_t leases_left() const;
  // Probes the next member. Returns true once all have served.
  bool continue_probes();
  std::string describe_members();
  void judge_keys(Machine& machine, bool may_lag);
  void learn_changes(mvcc::Store& store);
  bool learn_keys_at(mvcc::Store& store, int64_t revision);
  void watch_backup();
  bool may_need_adoption() const;
  bool knows_owner() const;
  bool has_lost_disk() const;
  void adopt(Machine& machine);
  void judge_timelines();
  void judge_backup();
  void compare_digests();
  void add_digest(Machine& machine);
  void require(const Verdict& verdict, std::string_view what);

  StateDigests digests_;
  // Per machine: the last applied index that was checked. After a restart, indices up to `comparable` aren't compared.
  struct Progress {
    uint64_t life = 0;
    uint64_t start = 0;
    Index seen;
    Index highest;
    Index comparable;
  };
  std::vector<Progress> progress_;
  // Changes by revision, from the first member that applied them.
  ChangesByRevision changes_;
  int64_t last_change_ = 1;
  PermissionChecker rights_;
  std::unique_ptr<PermissionChanger> changer_;  // null without auth
  std::unique_ptr<Workload> workload_;
  std::unique_ptr<WatchClients> watchers_;
  std::unique_ptr<SimulatedBackup> backup_;  // may be null
  SpaceModel space_{scheduler_, machines_, knobs_.config,
                    [this](const std::string& what) { violate("space: " + what); }};
  bool has_adopted_ = false;
  std::vector<size_t> probed_members_;
  size_t probed_ = 0;
  bool probing_ = false;
};

Knobs knobs_of(Random& random, const SimOptions& options) {
  Knobs knobs = draw_knobs(random, options.production && options.members == 0 ? 3 : options.members, options.chaos);
  knobs.clients.library = !options.direct;
  draw_quota(random, knobs);
  draw_watches(random, knobs);
  if (options.production)
    use_production_settings(knobs);
  else
    draw_limits(random, knobs);
  knobs.keeps_minority_down = random.chance(1, 3);
  if (options.auth) draw_tokens(random, knobs.config);
  if (options.auth && options.seed % 4 == 0) knobs.config.root_password = kPassword;
  if (options.auto_membership) draw_auto(random, knobs);
  if (options.prefix_rules) {
    knobs.config.first_prefix_rules =
        fmt::format("{} limit={}\nk2 weight=0.1\nk3 weight=10", kLimitedPrefix, kPrefixLimitBytes);
  }
  if (options.prefix_rules || (!options.production && random.chance(1, 4)))
    knobs.config.limits.proposed_bytes.value = 1 + random.below(3000);
  return knobs;
}

Simulation::Simulation(const SimOptions& options) : ClusterRun(options, knobs_of) {
  progress_.resize(machines_.size());
  workload_ = std::make_unique<Workload>(scheduler_, machines_, knobs_.clients, options.auth ? &rights_ : nullptr);
  if (options.auth) changer_ = std::make_unique<PermissionChanger>(scheduler_, machines_, knobs_.clients, rights_);
  // A separate seed, so that they don't change the other random numbers.
  watchers_ = std::make_unique<WatchClients>(scheduler_, machines_, knobs_.clients, options.auth ? "root" : "",
                                             options.seed ^ 0x77617463);
  if (options.backup) backup_ = std::make_unique<SimulatedBackup>(scheduler_, ~options.seed);
  for (auto& machine : machines_) machine->backup_store = backup_.get();
  add_nemesis();
}

void Simulation::start_clients() {
  for (auto& machine : machines_) {
    machine->read_time_max = knobs_.clients.read_time_max;
    machine->fragment_bytes_max = knobs_.clients.fragment_bytes_max;
  }
  if (backup_) watch_backup();
  workload_->start();
  watchers_->start();
  if (options_.auth) changer_->start();
}

void Simulation::stop_clients() {
  for (auto& machine : machines_) {
    machine->read_time_max = {};
    machine->loses_messages = false;
  }
  if (backup_) backup_->heal();
  workload_->stop();
  watchers_->settle();
  if (options_.auth) changer_->stop();
}

void Simulation::require(const Verdict& verdict, std::string_view what) {
  if (verdict.violated()) violate(fmt::format("{}: {}", what, verdict.what));
  if (verdict.kind == Verdict::Kind::undecided) excuse(Excuse::undecided, std::string(what));
}

void Simulation::on_task(Machine& machine) {
  if (!machine.serving() && !machine.stopping()) return;
  const auto i = static_cast<size_t>(
      std::find_if(machines_.begin(), machines_.end(), [&](const auto& m) { return m.get() == &machine; }) -
      machines_.begin());
  Progress& progress = progress_[i];
  if (progress.life != machine.lives()) progress = {.life = machine.lives()};
  if (machine.stopping()) {
    // It still applies entries while it transfers leadership, but its store may close at any moment.
    progress.highest = std::max(progress.highest, machine.member().info().applied());
    return;
  }
  watchers_->learn(machine);
  if (progress.start != machine.starts()) {
    // Entries that the backend already contains have no effect when they are applied again.
    progress.highest = std::max(progress.highest, machine.index_at_open());
    progress = {machine.lives(), machine.starts(), {}, progress.highest, progress.highest};
  }
  const Index applied = machine.member().info().applied();
  if (applied == progress.seen) return;
  if (applied < progress.seen)
    return violate(fmt::format("{} applied {} after {}", machine.name(), applied.value, progress.seen.value));
  progress.seen = applied;
  progress.highest = std::max(progress.highest, applied);
  if (applied <= progress.comparable) return;
  const auto store = machine.member().info().store();
  const Revision revision = store->current_revision();
  if (revision.value > last_change_ && backup_) backup_->observe(*store, machine.expects_corruption);
  if (revision.value > last_change_) learn_changes(*store);
  space_.on_applied(machine);
  space_.on_compaction(store->compacted_revision().value);
  scheduler_.note(applied.value << 20 ^ static_cast<uint64_t>(revision.value));
  require(digests_.add_applied(machine.id(), applied, revision.value), "state");
  if (options_.auth) rights_.on_applied(applied, revision.value);
}

void Simulation::on_step(const raft::Raft& raft) {
  if (!options_.auth || raft.log().committed() <= rights_.committed()) return;
  const auto entries = raft.log().slice(rights_.committed() + 1, raft.log().committed() + 1, raft::kNoLimit);
  if (!entries.ok()) return violate("rights: entries were compacted before anybody had committed them");
  for (const raft::Entry& entry : *entries) rights_.on_committed(entry);
}

void Simulation::learn_changes(mvcc::Store& store) {
  const int64_t now = store.current_revision().value;
  // Changes up to the compacted revision may be incomplete.
  const int64_t from = std::max(last_change_, store.read().compacted_revision().value) + 1;
  ChangesByRevision found;
  const absl::Status status = store.visit_changes(Revision(from), Revision(now), [&](const mvcc::Change& change) {
    WatchEvent event;
    event.type = change.deleted ? WatchEvent::Type::erase : WatchEvent::Type::put;
    event.key = change.pair.key;
    if (!change.deleted) event.value = change.pair.value;
    event.revision = change.revision.main;
    event.sub_revision = change.revision.sub;
    found[event.revision].push_back(std::move(event));
    return true;
  });
  if (backend::is_corrupt_read(status)) return;  // another member will supply the changes
  if (!status.ok()) violate(fmt::format("changes after revision {} cannot be read", from));
  if (from > last_change_ + 1 && !learn_keys_at(store, from - 1)) return;
  for (const auto& [revision, changes] : found)
    for (const WatchEvent& change : changes) space_.on_change(change);
  last_change_ = now;
  changes_.merge(found);
}

// Replaces the changes that a compaction has hidden from the space model. Returns false if the store is corrupt.
bool Simulation::learn_keys_at(mvcc::Store& store, int64_t revision) {
  const auto all = store.read().range(kAllKeys, kAllKeys, {.revision = Revision(revision)});
  if (!all.ok()) return false;
  space_.on_gap(revision);
  for (const mvcc::KeyValue& pair : all->pairs)
    space_.on_change({.key = pair.key, .value = pair.value, .revision = revision});
  return true;
}

void Simulation::compare_digests() {
  for (auto& machine : machines_)
    if (machine->serving()) machine->examine([&] { add_digest(*machine); });
}

void Simulation::add_digest(Machine& machine) {
  const auto store = machine.member().info().store();
  // Without live keys, etcd's hash includes records that a compaction hasn't deleted yet, and these differ between
  // members.
  const auto all = store->read().range(kAllKeys, kAllKeys, {.limit = 1});
  if (!all.ok() || all->count == 0) return;
  const auto hash = store->hash_kv(Revision(0));
  if (!hash.ok()) return;
  require(digests_.add(machine.id(), hash->hash_revision.value, hash->compact_revision.value, hash->hash), "state");
  scheduler_.note(hash->hash);
  if (!machine.expects_corruption) require(check_usage(*store, *machine.member().backend()), "usage");
}

bool Simulation::agree() const {
  std::set<Index> applied;
  for (const size_t i : part_of_cluster()) {
    if (!machines_[i]->serving()) return false;
    const consensus::MemberInfo& info = machines_[i]->member().info();
    if (!info.leader() || info.applied() != info.committed()) return false;
    // The clients have stopped, so no proposal may be pending.
    if (machines_[i]->proposals_pending() != 0) return false;
    applied.insert(info.applied());
  }
  return applied.size() == 1;
}

size_t Simulation::leases_left() const {
  size_t most = 0;
  for (const size_t i : part_of_cluster()) {
    if (!machines_[i]->serving()) continue;
    most = std::max(most, machines_[i]->member().lessor().list().size());
  }
  return most;
}

bool Simulation::continue_probes() {
  if (probing_) return false;
  if (std::vector<size_t> members = part_of_cluster(); members != probed_members_) {
    probed_members_ = std::move(members);
    probed_ = 0;
  }
  if (probed_ == probed_members_.size()) return true;
  probing_ = true;
  workload_->probe(probed_members_[probed_], [this](bool served) {
    probing_ = false;
    if (served) ++probed_;
  });
  return false;
}

std::string Simulation::probe_members() {
  const env::Instant deadline = scheduler_.now() + kConvergeMax;
  probed_members_.clear();
  while (!continue_probes()) {
    if (scheduler_.stopped() || scheduler_.now() > deadline) return describe_members();
    scheduler_.run_until(scheduler_.now() + milliseconds(100));
  }
  return "";
}

std::string Simulation::converge() {
  const env::Instant healed = scheduler_.now();
  size_t leases = SIZE_MAX;  // fewest that were left after all members agreed
  env::Instant leases_since{0}, unsettled{0}, had_majority = healed;
  const auto deadline = [&] {
    return std::clamp(std::max({administrator_->last_active(), leases_since, unsettled}), healed, healed + kSettleMax) +
           kConvergeMax;
  };
  // Automatic membership waits for a member that is set aside.
  const bool must_settle = auto_operator_ && std::ranges::none_of(machines_, &Machine::is_held_down);
  probed_members_.clear();
  while (!scheduler_.stopped() && scheduler_.now() < deadline()) {
    scheduler_.run_until(scheduler_.now() + milliseconds(100));
    if (must_settle && !auto_operator_->settled()) {
      unsettled = scheduler_.now();
      if (!auto_operator_->has_lost_majority()) had_majority = scheduler_.now();
      if (scheduler_.now() - had_majority > kWithoutMajority) break;
      continue;
    }
    if (!administrator_->settled() || (options_.auth && !changer_->idle())) continue;
    if (continue_probes() && workload_->idle() && agree() && watchers_->complete() && files_are_intact()) {
      if (leases_left() == 0) return "";
      if (leases_left() < leases) {
        leases = leases_left();
        leases_since = scheduler_.now();
      }
      if (scheduler_.now() - leases_since > kLeasesEndMax)
        return fmt::format("leases: {} are left, and none has ended for {} s", leases, kLeasesEndMax / seconds(1));
    }
  }
  return fmt::format("liveness: {} s after everything healed and settled, {}", kConvergeMax / seconds(1),
                     describe_members());
}

std::string Simulation::describe_members() {
  std::string state;
  for (const size_t i : part_of_cluster()) {
    auto& machine = machines_[i];
    if (!machine->serving()) {
      state += fmt::format("\n  {} does not run{}", machine->name(),
                           machine->waiting() != nullptr ? ": " + machine->waiting()->status().waits_for
                                                         : ": " + machine->boot_progress());
      continue;
    }
    const consensus::MemberInfo& info = machine->member().info();
    state += fmt::format("\n  {} {:x}: leader {:x} term {} committed {} applied {} pending {}{} {}", machine->name(),
                         machine->id().value, info.leader().value, info.term().value, info.committed().value,
                         info.applied().value, machine->proposals_pending(),
                         has_damaged_database(*machine) ? " damaged" : "", machine->member().status().waits_for);
  }
  return fmt::format("{} of {} members served{}{}\n  {}", probed_, part_of_cluster().size(),
                     administrator_->settled() ? "" : ", membership is not settled", state, watchers_->describe());
}

// Reads each key alone, so that a corrupt one doesn't hide the others.
void Simulation::judge_keys(Machine& machine, bool may_lag) {
  if (!machine.serving()) return;
  machine.examine([&] {
    const int64_t revision = machine.member().info().store()->current_revision().value;
    History history = workload_->history();
    if (may_lag) std::erase_if(history, [&](const HistoryEntry& each) { return each.result.revision > revision; });
    std::set<std::string> keys;
    for (const auto& [number, changes] : changes_)
      for (const WatchEvent& change : changes) keys.insert(change.key);
    std::vector<KvPair> pairs;
    for (const std::string& key : keys) {
      const auto found = machine.member().info().store()->read().range(key, "", {});
      if (!found.ok() && !has_damaged_database(machine))
        return violate(fmt::format("{} can't read {} at the end", machine.name(), key));
      if (!found.ok()) continue;
      for (const mvcc::KeyValue& kv : found->pairs)
        pairs.push_back({kv.key, kv.value, kv.create_revision.value, kv.mod_revision.value, kv.version});
    }
    require(check_acknowledged(history, pairs, revision), machine.name());
  });
}

void Simulation::judge() {
  compare_digests();
  for (const size_t i : part_of_cluster()) judge_keys(*machines_[i], /*may_lag=*/!has_quorum_);
  if (!nemesis_->clocks_jumped()) {
    // No clock ran at more than twice the true rate.
    for (const LeaseHistory& lease : workload_->leases()) require(check_lease(lease, {1'000'000, {}}), "leases");
  }
  if (options_.auth) require(rights_.check(changes_), "rights");
  require(watchers_->check(), "watch");
  require(check_linearizable(workload_->history(), {}, changes_), "linearizability");
  for (auto& machine : machines_) require(check_queues(machine->name(), machine->deepest_queue()), "queues");
  if (backup_) judge_backup();
}

void Simulation::watch_backup() {
  require(backup_->check_members(machines_), "backup");
  // If twins have both written to the repository, the operator must choose one.
  for (const auto& machine : machines_)
    if (nemesis_->may_have_twin() && machine->serving() && machine->uploader().state().is_contested) adopt(*machine);
  scheduler_.after(seconds(1), [this] { watch_backup(); });
}

void Simulation::adopt(Machine& machine) {
  has_adopted_ = true;
  machine.uploader().request(backup::BackupAction::adopt).IgnoreError();
}

// Only the file member/backup shows whose repository it is, so the cluster may need `backup adopt` if no remaining
// member has that record. Once there is a log object, that takes a corrupt file, or a member that has moved or lost
// its disk or fsynced data.
bool Simulation::may_need_adoption() const {
  if (nemesis_->has_corrupted_backup_record()) return true;
  return !knows_owner() && (!backup_->has_log_objects() || backup_->has_moved_members() || has_lost_disk() ||
                            std::ranges::any_of(machines_, &Machine::has_lost_fsyncs));
}

bool Simulation::knows_owner() const {
  return std::ranges::any_of(part_of_cluster(), [this](size_t i) { return backup_->knows_owner(*machines_[i]); });
}

bool Simulation::has_lost_disk() const {
  return auto_operator_ && (auto_operator_->wipes() > 0 || !auto_operator_->injected().empty());
}

// A timeline must continue unless the store or a member has lost a part of it, or a clock or a twin has interfered.
void Simulation::judge_timelines() {
  const auto was_injected = [this](FaultKind kind) { return nemesis_->injected().has(static_cast<size_t>(kind)); };
  if (has_adopted_ || nemesis_->may_have_twin() || has_lost_disk() || was_injected(FaultKind::corrupt_wal) ||
      was_injected(FaultKind::lost_fsync) || was_injected(FaultKind::rolled_back_disk))
    return;
  // A received snapshot leaves a hole in the WAL, and a full disk keeps no old segments.
  const auto lacks_log = [this](size_t i) {
    return machines_[i]->snapshots_installed() > 0 || machines_[i]->disk().shortages() > 0;
  };
  if (std::ranges::all_of(part_of_cluster(), lacks_log)) return;
  if (const std::optional<std::string> cause = backup_->find_needless_timeline())
    violate("backup: it has begun a new timeline: " + *cause);
}

void Simulation::judge_backup() {
  // A member that has lost data can't supply a snapshot.
  const std::vector<size_t> members = part_of_cluster();
  const auto intact = std::ranges::find_if(members, [this](size_t i) { return !is_excused(*machines_[i]); });
  const bool must_catch_up = has_quorum_ && intact != members.end();
  const env::Instant deadline = scheduler_.now() + std::chrono::minutes(10);  // for rereading the chain
  while (must_catch_up && !scheduler_.stopped() && !backup_->can_restore(Revision(last_change_), true)) {
    Machine& machine = *machines_[*intact];
    const std::string error = machine.serving() ? machine.uploader().state().error : "";
    if (scheduler_.now() > deadline)
      return violate(fmt::format("backup: it doesn't reach revision {}: {}", last_change_, error));
    if (error.ends_with("backup adopt`")) {
      const bool is_needless = !may_need_adoption() && !knows_owner() && !machine.last_cluster()->removed().empty();
      if (is_needless) excuse(Excuse::needless_adoption, machine.name());
      if (is_needless || may_need_adoption()) adopt(machine);
    }
    scheduler_.run_until(scheduler_.now() + seconds(1));
  }
  require(backup_->check(), "backup");
  judge_timelines();
  if (!must_catch_up || scheduler_.stopped()) return;
  const uint32_t digest = digest_of_keys(*machines_[*intact]->member().info().store()).value_or(0);
  const SimReport restored = simulate_restore(options_, *backup_, scheduler_.now(), digest);
  scheduler_.note(restored.digest);
  if (!restored.violation.empty()) violate("restore: " + restored.violation);
}

void Simulation::report_clients(SimReport& report) {
  report.operations = workload_->counts().operations;
  report.acknowledged = workload_->counts().acknowledged;
  report.unknown = workload_->counts().unknown;
  report.rights_changes = rights_.changes();
  report.denied = rights_.denied();
  if (report.violation.empty()) return;
  for (const HistoryEntry& entry : workload_->history()) log_.info("history", {{"operation", describe(entry)}});
}

}  // namespace

SimReport simulate(const SimOptions& options) {
  SimOptions complete = options;
  if (options.production) complete.auto_membership = complete.backup = true;
  return Simulation(complete).run();
}

std::string describe(const SimReport& r) {
  const std::string rights =
      r.rights_changes == 0 ? "" : fmt::format(" rights {} denied {}", r.rights_changes, r.denied);
  std::string outcome;
  for (const auto& [excuse, subject] : r.excuses) outcome += fmt::format(" EXCUSED {} {}", name_of(excuse), subject);
  return fmt::format(
      "seed {} members {} virtual {:.1f} s events {} operations {} acknowledged {} unknown {} faults {} snapshots "
      "{}/{} members +{}/-{}{} digest {:016x}{}",
      r.seed, r.members, env::in_seconds(r.virtual_time), r.events, r.operations, r.acknowledged, r.unknown, r.faults,
      r.snapshots_sent, r.snapshots_installed, r.joined, r.left, rights, r.digest, outcome);
}

}  // namespace holdfast::sim
