#include "member/member_jobs.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/peers.h"
#include "consensus/raft_owner.h"
#include "consensus/snapshot.h"
#include "jobs/auth_bootstrap.h"
#include "jobs/auto_compactor.h"
#include "jobs/database_repair.h"
#include "jobs/divergence_check.h"
#include "jobs/duplicate_check.h"
#include "jobs/emergency_compactor.h"
#include "jobs/history_check.h"
#include "jobs/leader_preference.h"
#include "jobs/periodic_job.h"
#include "jobs/publisher.h"
#include "jobs/purger.h"
#include "jobs/space_monitor.h"
#include "jobs/stall_monitor.h"
#include "jobs/version_monitor.h"
#include "membership/cluster.h"
#include "recovery/new_cluster.h"
#include "server/leader_transfer.h"
#include "startup/data_repair.h"

namespace holdfast::member {

// SingleVoterElection lets the only member of a cluster become leader without waiting for the election timeout
// (OPS-09). It starts the election as soon as the member has applied what its log says about the members; raft doesn't
// allow it earlier. etcd skips one election timeout less a tick, and then waits for the timeout's random part, half a
// second on average. This class skips the longest possible timeout.
class SingleVoterElection : public jobs::AfterReplayJob {
 public:
  // Must be started after the raft owner.
  SingleVoterElection(consensus::RaftOwner& raft, const consensus::MemberInfo& member, int election_ticks)
      : jobs::AfterReplayJob(raft.executor(), member), raft_(raft), election_ticks_(election_ticks) {}

  void stop() override {}

 private:
  // Raft learns the applied index shortly after the other threads.
  Index applied() const override { return raft_.node().raft().log().applied(); }
  void on_replayed() override { raft_.advance_ticks(2 * election_ticks_ - 1); }

  consensus::RaftOwner& raft_;
  const int election_ticks_;
};

// TickAdvance shortens the first election timeout of a member that starts in a larger cluster (etcd adjustTicks;
// OPS-09, --initial-election-tick-advance). Once two other members are connected, it skips all but two election ticks.
// That leaves an existing leader enough time to send a heartbeat. It gives up after five seconds.
class TickAdvance : public jobs::PeriodicJob {
 public:
  struct Parts {
    consensus::RaftOwner& raft;
    const consensus::MemberInfo& member;
    const consensus::Peers& peers;
    Logger& log;
  };
  TickAdvance(Parts parts, int election_ticks)
      : jobs::PeriodicJob(parts.raft.executor(), std::chrono::milliseconds(50), FirstRun::at_start),
        parts_(parts),
        election_ticks_(election_ticks) {}

 private:
  void run() override;

  const Parts parts_;
  const int election_ticks_;
  int runs_left_ = 100;  // five seconds, the time that a connection may take
};

void TickAdvance::run() {
  const auto cluster = parts_.member.cluster();
  const auto active = std::count_if(cluster->members().begin(), cluster->members().end(), [&](const auto& member) {
    return member.first != parts_.member.member_id() && parts_.peers.active_since(member.first) != env::Instant{};
  });
  if (active > 1) {
    const int ticks = election_ticks_ - 2;
    parts_.log.info("initialized peer connections; fast-forwarding election ticks",
                    {{"local-member-id", parts_.member.member_id()},
                     {"forward-ticks", ticks},
                     {"election-ticks", election_ticks_},
                     {"active-remote-members", static_cast<int64_t>(active)}});
    parts_.raft.advance_ticks(ticks);
  }
  if (active > 1) return finish();
  const bool is_last_run = runs_left_ == 0;
  --runs_left_;
  if (is_last_run) finish();
}

namespace {

// Checks the cluster version after a leader's first commit, and calls `removed` when this member has been removed from
// the cluster.
class FirstCommit : public jobs::BackgroundJob, public consensus::ApplyListener {
 public:
  FirstCommit(jobs::VersionMonitor& versions, Task removed) : versions_(versions), removed_(std::move(removed)) {}

  void start() override {}
  void stop() override {}
  void on_first_commit_in_term(bool leading) override {
    if (leading) versions_.check_soon();
  }
  void on_removed_from_cluster() override {
    if (removed_) std::exchange(removed_, nullptr)();
  }

 private:
  jobs::VersionMonitor& versions_;
  Task removed_;
};

// Compares an installed snapshot with the other members, unless it was verified against its sender's digest.
class SnapshotCheck : public jobs::BackgroundJob, public consensus::ApplyListener {
 public:
  SnapshotCheck(MemberJobs& jobs, const consensus::SnapshotInstaller& installer) : jobs_(jobs), installer_(installer) {}

  void start() override {}
  void stop() override {}
  void on_installed(Index) override {
    if (!installer_.had_source_digest()) jobs_.check_import([] {});
  }

 private:
  MemberJobs& jobs_;
  const consensus::SnapshotInstaller& installer_;
};

Revision first_revision(const apply::StateMachine& machine, const env::Clock& clock) {
  if (!machine.is_restored()) return Revision(0);
  return recovery::revision_after_restore(machine.store()->current_revision(), clock.unix_nanoseconds());
}

}  // namespace

template <class C>
C& MemberJobs::add(std::unique_ptr<C> job) {
  C& added = *job;
  jobs_.push_back(std::move(job));
  return added;
}

MemberJobs::MemberJobs(const Member::Network& network, const consensus::MemberDependencies& dependencies,
                       consensus::MemberShared& shared, consensus::ReplicatedState& state,
                       consensus::Consensus& consensus, MemberServices& services)
    : incarnation(cluster::draw_incarnation(dependencies.environment.secrets)),
      duplicates(dependencies.log.member, dependencies.environment.clock, dependencies.environment.log),
      remote_(network.remote),
      dependencies_(dependencies),
      shared_(shared),
      state_(state),
      consensus_(consensus),
      services_(services),
      peer_cache_(add(std::make_unique<jobs::PeerCache>(jobs::PeerCache::Parts{
          .executor = dependencies.executors.timers,
          .member = shared.view,
          .remote = network.remote,
          .connected_since = [this](MemberId id) { return dependencies_.peers.active_since(id); },
          .publish = std::bind_front(&consensus::MemberView::set_peer_limits, &shared.view)}))),
      time_keeper_(
          add(std::make_unique<jobs::TimeKeeper>(jobs::TimeKeeper::Parts{.executor = dependencies.executors.timers,
                                                                         .member = shared.view,
                                                                         .reader = services.proposer,
                                                                         .peers = peer_cache_}))),
      corruption_(add(std::make_unique<jobs::CorruptionMonitor>(monitor_parts(), dependencies.config.corruption_checks,
                                                                dependencies.config.request_timeout()))),
      prefix_quotas_(add(std::make_unique<jobs::PrefixQuotas>(
          jobs::PrefixQuotas::Parts{.executor = dependencies.executors.rules != nullptr ? *dependencies.executors.rules
                                                                                        : dependencies.executors.bulk,
                                    .config = dependencies.config,
                                    .member = shared.view,
                                    .peers = peer_cache_,
                                    .leases = state.machine->leases(),
                                    .raft = *consensus.raft,
                                    .proposer = services.proposer,
                                    .reader = services.proposer,
                                    .waits = shared.waits,
                                    .auth_precheck = services.auth_precheck,
                                    .log = dependencies.environment.log}))),
      directory_(add(std::make_unique<jobs::DirectoryMonitor>(
          jobs::DirectoryMonitor::Parts{.executor = dependencies.executors.bulk,
                                        .config = dependencies.config,
                                        .environment = dependencies.environment,
                                        .own_status = [this] { return status(); },
                                        .remote = network.remote,
                                        .has_bootstrapped = dependencies.log.has_bootstrapped}))) {
  if (remote_ != nullptr && dependencies.log.reopened && !dependencies.config.force_new_cluster)
    add(std::make_unique<jobs::DuplicateCheck>(jobs::DuplicateCheck::Parts{.executor = dependencies.executors.timers,
                                                                           .bulk = dependencies.executors.bulk,
                                                                           .config = dependencies.config,
                                                                           .environment = dependencies.environment,
                                                                           .own_status = [this] { return status(); },
                                                                           .remote = *remote_,
                                                                           .reports = duplicates,
                                                                           .impose_fence = fence_request()}));
  // Whoever configures etcd's periodic checks expects their alarm instead.
  if (const cluster::CorruptionChecks& checks = dependencies.config.corruption_checks;
      remote_ != nullptr && checks.interval <= env::Duration::zero() && !checks.compactions)
    add(std::make_unique<jobs::DivergenceCheck>(
        jobs::DivergenceCheck::Parts{.cluster = monitor_parts(),
                                     .peers = peer_cache_,
                                     .timeout = dependencies.config.request_timeout(),
                                     .replace_database = std::bind_front(&MemberJobs::replace_database, this)}));
  if (!dependencies.config.is_auto() || remote_ == nullptr) return;
  auto_membership_ = &add(
      std::make_unique<jobs::AutoMembership>(jobs::AutoMembership::Parts{.executor = dependencies.executors.timers,
                                                                         .bulk = dependencies.executors.bulk,
                                                                         .config = dependencies.config,
                                                                         .environment = dependencies.environment,
                                                                         .member = shared.view,
                                                                         .own_status = [this] { return status(); },
                                                                         .remote = *remote_,
                                                                         .peers = peer_cache_,
                                                                         .proposer = services.proposer,
                                                                         .reader = services.proposer,
                                                                         .raft = *consensus_.raft,
                                                                         .transfer = services.transfer,
                                                                         .request_leadership = leadership_request(),
                                                                         .impose_fence = fence_request()}));
}

jobs::CorruptionMonitor::Parts MemberJobs::monitor_parts() const {
  return {.executor = dependencies_.executors.timers,
          .member = shared_.view,
          .operations = shared_.operations,
          .proposer = services_.proposer,
          .reader = services_.proposer,
          .remote = remote_,
          .log = dependencies_.environment.log};
}

void MemberJobs::replace_database(const absl::Status& reason) const {
  shared_.view.backend()->stop_for_repair(reason, backend::Engine::NextOpen::replaces);
}

// A follower forwards the request to its leader, even to an etcd member (RAL-10).
std::function<void()> MemberJobs::leadership_request() const {
  return [&raft = *consensus_.raft, self = dependencies_.log.member] {
    raft.executor().post([&raft, self] { raft.transfer_leader(self); });
  };
}

std::function<void(consensus::Fence)> MemberJobs::fence_request() const {
  return [&raft = *consensus_.raft](consensus::Fence fence) {
    raft.executor().post([&raft, fence] { raft.impose_fence(fence); });
  };
}

server::StepDown MemberJobs::step_down_on(env::Executor& executor) const {
  return
      [&transfer = services_.transfer, &executor](cluster::StepDownReason reason, server::LeaderTransfer::Done done) {
        transfer.step_down(executor, reason, std::move(done));
      };
}

cluster::MemberStatus MemberJobs::status() const {
  const consensus::MemberView& view = shared_.view;
  cluster::MemberStatus status{
      .id = view.member_id(),
      .name = dependencies_.config.name,
      .mount_points = mount_points_,
      .incarnation = incarnation,
      .cluster = view.cluster_id(),
      .leader = view.leader(),
      .applied = view.applied(),
      .duplicates = duplicates.list(),
      .server_version = std::string(membership::kEtcdVersion),
      .lacks_entries = shared_.raft_state.lacks_entries() || view.fence() == consensus::Fence::lost_entries,
      .has_other_history = view.fence() == consensus::Fence::other_history,
      .has_slow_disk = view.has_slow_disk(),
      .has_full_disk = view.has_low_disk(),
      .has_corruption = !view.backend()->corruption().empty(),
      .is_stopping = is_stopping_,
      .starts_over = dependencies_.config.starts_over,
      .compares_hashes = true,
      .is_detached = directory_.is_detached()};
  const auto cluster = view.cluster();
  status.term = view.term();  // after the members: with term 1, they must be the initial members
  for (const auto& [id, member] : cluster->members()) {
    status.members.push_back(member);
    if (id != status.id && dependencies_.peers.active_since(id) != env::Instant{}) status.connected.insert(id);
  }
  if (view.fence() == consensus::Fence::duplicate) status.duplicates.insert(status.id);
  status.max_learners = static_cast<uint64_t>(dependencies_.config.max_learners);
  status.compacts_at_bytes = jobs::compacts_at_bytes(dependencies_.config);
  status.fragmented_percent = prefix_quotas_.own_fragmented_percent();
  status.limits = limits::ApplyLimits::of(dependencies_.config.limits);
  status.removed = cluster->removed();
  if (const auto& version = cluster->version()) status.cluster_version = version->to_string();
  status.is_downgrading = cluster->downgrade().enabled;
  const bool is_unfit = status.is_stopping || !status.can_vote() || status.has_slow_disk || status.has_full_disk ||
                        status.has_corruption || status.is_detached;
  status.leader_priority = is_unfit ? 0 : dependencies_.config.leader_priority;
  if (auto_membership_ != nullptr) auto_membership_->describe(status);
  if (backup_status) backup_status(status);
  const MutexLock lock(mutex_);
  status.load = load_;
  status.health = health_;
  status.unix_ms = dependencies_.environment.clock.unix_nanoseconds() / 1'000'000;
  return status;
}

void MemberJobs::publish_load(const cluster::MemberLoad& load) {
  const MutexLock lock(mutex_);
  load_ = load;
}

void MemberJobs::publish_health(cluster::MemberHealth health) {
  const MutexLock lock(mutex_);
  health_ = std::move(health);
}

void MemberJobs::on_removed_by_peers() {
  if (auto_membership_ != nullptr) auto_membership_->on_removed_by_peers();
}

jobs::QueryMemberVersions MemberJobs::query_versions(env::Duration timeout) {
  return jobs::query_member_versions(shared_.view,
                                     {dependencies_.executors.timers, remote_, dependencies_.environment.log, timeout},
                                     dependencies_.config.max_cluster_version);
}

void MemberJobs::check_for_corruption(UniqueFunction<void(absl::Status)> done) {
  if (dependencies_.config.corruption_checks.initial && dependencies_.log.reopened)
    return corruption_.check_initially(std::move(done));
  dependencies_.executors.timers.post([done = std::move(done)]() mutable { done(absl::OkStatus()); });
}

void MemberJobs::check_import(Task passed) {
  corruption_.check_import([this, passed = std::move(passed)](const absl::Status& status) mutable {
    if (!status.ok()) replace_database(status);
    passed();
  });
}

void MemberJobs::listen(Member::Events events) {
  const auto& [config, environment, executors, peers, log] = dependencies_;
  auto& versions = add(std::make_unique<jobs::VersionMonitor>(
      jobs::VersionMonitor::Parts{.executor = executors.timers,
                                  .proposer = services_.proposer,
                                  .member = shared_.view,
                                  .query = query_versions(config.request_timeout()),
                                  .log = environment.log},
      config.request_timeout()));
  auto& leases = add(std::make_unique<jobs::LeaseExpirer>(
      executors.apply, state_.machine->leases(), state_.auth, services_.leadership, services_.proposer, environment.log,
      environment.metrics, config.election_timeout(), config.thresholds));
  lease_expirer_ = &leases;
  consensus_.apply->add_listener(leases);
  consensus_.raft->add_listener(leases);
  if (auto_membership_ != nullptr) events.removed = nullptr;  // the others may still need this member's vote
  if (auto_membership_ != nullptr && log.reopened && !config.force_new_cluster)
    add(std::make_unique<jobs::HistoryCheck>(jobs::HistoryCheck::Parts{.raft = *consensus_.raft,
                                                                       .bulk = executors.bulk,
                                                                       .config = config,
                                                                       .environment = environment,
                                                                       .own_status = [this] { return status(); },
                                                                       .remote = *remote_}));
  if (config.leader_priority != cluster::kDefaultLeaderPriority && remote_ != nullptr)
    add(std::make_unique<jobs::LeaderPreference>(
        jobs::LeaderPreference::Parts{.executor = executors.timers,
                                      .own_status = [this] { return status(); },
                                      .remote = *remote_,
                                      .step_down = step_down_on(executors.timers),
                                      .request_leadership = leadership_request(),
                                      .log = environment.log},
        jobs::LeaderPreference::Options{config.leader_priority, config.heartbeat_interval, config.election_timeout()}));
  consensus_.apply->add_listener(add(std::make_unique<SnapshotCheck>(*this, consensus_.snapshot_installer())));
  consensus_.apply->add_listener(add(std::make_unique<FirstCommit>(versions, std::move(events.removed))));
  if (!config.root_password.empty()) events.ready = add_auth_bootstrap(std::move(events.ready));
  consensus_.apply->add_listener(add(std::make_unique<jobs::Publisher>(
      jobs::Publisher::Parts{
          .executor = executors.timers, .proposer = services_.proposer, .member = shared_.view, .log = environment.log},
      jobs::Publisher::Attributes{log.member, log.cluster, config.name, config.advertise_client_urls,
                                  first_revision(*state_.machine, environment.clock)},
      config.request_timeout(), std::move(events.ready))));
  add(std::make_unique<jobs::DowngradeMonitor>(
      jobs::DowngradeMonitor::Parts{.executor = executors.timers,
                                    .proposer = services_.proposer,
                                    .member = shared_.view,
                                    .query = query_versions(config.request_timeout()),
                                    .log = environment.log},
      config.downgrade_check_time, config.request_timeout()));
  add(std::make_unique<jobs::ReleaseMonitor>(jobs::ReleaseMonitor::Parts{.executor = executors.timers,
                                                                         .reader = services_.proposer,
                                                                         .member = shared_.view,
                                                                         .releases = state_.machine->releases(),
                                                                         .log = environment.log}));
  if (state_.machine->cluster()->members().size() <= 1) {
    consensus_.apply->add_listener(
        add(std::make_unique<SingleVoterElection>(*consensus_.raft, shared_.view, config.election_ticks)));
  } else if (config.initial_election_tick_advance) {
    add(std::make_unique<TickAdvance>(
        TickAdvance::Parts{.raft = *consensus_.raft, .member = shared_.view, .peers = peers, .log = environment.log},
        config.election_ticks));
  }
  add(std::make_unique<jobs::AutoCompactor>(
      jobs::AutoCompactor::Parts{.executor = executors.timers,
                                 .proposer = services_.proposer,
                                 .current_revision = [this] { return shared_.view.store()->current_revision(); },
                                 .is_leader = [this] { return shared_.raft_state.is_leader(); },
                                 .log = environment.log,
                                 .files = environment.files,
                                 .file_executor = executors.bulk,
                                 .samples_path = config.member_dir() + "/compaction",
                                 .check = [this](Revision at) { return services_.mixed_cluster.check_compaction(at); }},
      config.auto_compaction));
  add_disk_monitors();
  add(std::make_unique<jobs::LeaseCheckpointer>(jobs::LeaseCheckpointer::Parts{.executor = executors.apply,
                                                                               .leases = state_.machine->leases(),
                                                                               .leadership = services_.leadership,
                                                                               .proposer = services_.proposer,
                                                                               .log = environment.log}));
  add(std::make_unique<jobs::PeriodicTask>(executors.timers, std::chrono::seconds(1),
                                           jobs::PeriodicJob::FirstRun::at_start,
                                           [this] { state_.tokens->remove_expired(); }));
  add(std::make_unique<jobs::Purger>(
      executors.bulk, environment.files, environment.process, environment.log,
      jobs::Purger::Options{config.wal_path(), config.snap_dir(), static_cast<size_t>(config.max_wals),
                            static_cast<size_t>(config.max_snapshots), config.wal_segment_bytes,
                            [this] { return log_needs(); }, [this] { return shared_.view.db_size_in_use(); },
                            [this] { return !directory_.find_detached_path().empty(); }}));
}

// Returns the task that starts the job.
Task MemberJobs::add_auth_bootstrap(Task on_enabled) {
  jobs::AuthBootstrap& job =
      add(std::make_unique<jobs::AuthBootstrap>(jobs::AuthBootstrap::Parts{.executor = dependencies_.executors.timers,
                                                                           .proposer = services_.proposer,
                                                                           .auth = state_.auth,
                                                                           .passwords = services_.passwords,
                                                                           .log = dependencies_.environment.log},
                                                dependencies_.config.root_password, std::move(on_enabled)));
  return [&job] { job.run(); };
}

void MemberJobs::add_disk_monitors() {
  const auto& [config, environment, executors, peers, log] = dependencies_;
  consensus::MemberView& view = shared_.view;
  const cluster::StatusSurvey survey{executors.timers, remote_, config.election_timeout()};
  const auto get_statuses = [&view, survey](UniqueFunction<void(cluster::MemberStatuses)> done) {
    survey.query_members(view.cluster()->members_except(view.member_id()), std::move(done));
  };
  if (config.space_check_interval > env::Duration::zero())
    add(std::make_unique<jobs::SpaceMonitor>(
        jobs::SpaceMonitor::Parts{.config = config,
                                  .executor = executors.timers,
                                  .proposer = services_.proposer,
                                  .member = view,
                                  .step_down = step_down_on(executors.timers),
                                  .files = environment.files,
                                  .process = environment.process,
                                  .get_statuses = get_statuses,
                                  .publish = [&view](bool low, bool stops_puts) { view.set_low_disk(low, stops_puts); },
                                  .metrics = environment.metrics,
                                  .log = environment.log}));
  if (config.space_check_interval > env::Duration::zero() && !config.quota_like_etcd)
    add(std::make_unique<jobs::EmergencyCompactor>(jobs::EmergencyCompactor::Parts{.executor = executors.timers,
                                                                                   .proposer = services_.proposer,
                                                                                   .member = view,
                                                                                   .config = config,
                                                                                   .get_statuses = get_statuses,
                                                                                   .metrics = environment.metrics,
                                                                                   .log = environment.log}));
  if (config.maintains_database)
    add(std::make_unique<jobs::DatabaseRepair>(jobs::DatabaseRepair::Parts{.executor = executors.timers,
                                                                           .bulk = executors.bulk,
                                                                           .member = view,
                                                                           .remote = remote_,
                                                                           .peers = peers,
                                                                           .thresholds = config.thresholds,
                                                                           .step_down = step_down_on(executors.timers),
                                                                           .metrics = environment.metrics,
                                                                           .log = environment.log},
                                               startup::advice_without_peers(config)));
  if (config.maintains_database)
    scrubber = &add(std::make_unique<jobs::Scrubber>(
        jobs::Scrubber::Parts{.executor = executors.bulk,
                              .member = view,
                              .proposer = services_.proposer,
                              .release_segment = [this](uint64_t sequence) { consensus_.release_segment(sequence); },
                              .with_wal =
                                  [this](std::function<void(wal::Wal&)> run) {
                                    dependencies_.executors.log.post(
                                        [this, run = std::move(run)] { run(*dependencies_.log.wal); });
                                  },
                              .environment = environment,
                              .is_detached = [this] { return !directory_.find_detached_path().empty(); }},
        config));
  if (executors.apply_cpu_time)
    add(std::make_unique<jobs::StallMonitor>(
        jobs::StallMonitor::Parts{.executor = executors.raft,
                                  .member = view,
                                  .apply_cpu_time = executors.apply_cpu_time,
                                  .step_down = step_down_on(executors.raft),
                                  .publish_slow_disk = [&view](bool slow) { view.set_slow_disk(slow); },
                                  .log = environment.log,
                                  .disk_writers = {&executors.log, &executors.backend}},
        jobs::StallMonitor::Options{config.heartbeat_interval, 2 * config.election_timeout()}));
}

std::vector<consensus::RetentionRequest> MemberJobs::log_needs() const {
  std::vector<consensus::RetentionRequest> needs = consensus_.catch_up->needs();
  if (const Index index = backup_index.load()) needs.push_back({index});
  return needs;
}

void MemberJobs::start() {
  const auto limit = membership::parse_version(dependencies_.config.max_cluster_version);
  if (const auto current = state_.machine->cluster()->version(); limit && current && *limit < *current)
    dependencies_.environment.log.warn(
        "the cluster's version is above --max-cluster-version already; `holdfastctl downgrade enable` lowers it",
        {{"cluster-version", current->major_minor()}, {"max-cluster-version", limit->major_minor()}});
  for (auto& job : jobs_) job->start();
}

void MemberJobs::stop() {
  for (auto& job : jobs_) job->stop();
}

}  // namespace holdfast::member
