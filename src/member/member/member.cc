#include "member/member.h"

#include <utility>
#include <vector>

#include "api/quota.h"
#include "apply/entry_faults.h"
#include "base/errors.h"
#include "consensus/backup_source.h"
#include "consensus/consensus.h"
#include "consensus/member_dependencies.h"
#include "consensus/received_snapshots.h"
#include "consensus/replicated_state.h"
#include "datadir/bootstrap.h"
#include "datadir/member_identity.h"
#include "member/member_jobs.h"
#include "member/member_services.h"
#include "membership/v2_store.h"
#include "wal/wal.h"

namespace holdfast::member {

// The parts in the order of their construction. Each may use those above it.
struct Member::Parts {
  Parts(const cluster::MemberConfig& c, const cluster::Environment& w, const Executors& e, Network n,
        datadir::StoredLog started)
      : network(n),
        dependencies{c, w, e, n.peers, std::move(started)},
        shared(dependencies),
        state(dependencies, shared),
        consensus(dependencies, shared, state) {}

  const Network network;
  consensus::MemberDependencies dependencies;
  consensus::MemberShared shared;
  consensus::ReplicatedState state;
  consensus::Consensus consensus;
  std::unique_ptr<consensus::ReceivedSnapshots> received_snapshots;
  std::unique_ptr<MemberServices> services;
  std::unique_ptr<MemberJobs> jobs;
  bool is_taken_over = false;
  bool leader_transfer_timed_out = false;  // on the timers' executor
};

Member::Member(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
Member::~Member() = default;

absl::StatusOr<std::unique_ptr<Member>> Member::open(const cluster::MemberConfig& config,
                                                     const cluster::Environment& environment,
                                                     const Executors& executors, const cluster::OpenEngine& open_engine,
                                                     Network network, std::optional<cluster::ClusterOrigin> origin) {
  auto opened_storage = datadir::open_storage(config, environment, open_engine, std::move(origin));
  if (!opened_storage.ok()) return opened_storage.status();
  auto parts = std::make_unique<Parts>(config, environment, executors, network, std::move(opened_storage->log));
  parts->is_taken_over = opened_storage->is_taken_over;
  RETURN_IF_ERROR(parts->state.open(std::move(opened_storage->engine)));
  if (config.is_auto() && !config.force_new_cluster)
    RETURN_IF_ERROR(
        datadir::check_not_copied(config, parts->state.machine->cluster()->find(parts->dependencies.log.member)));
  RETURN_IF_ERROR(parts->consensus.open());
  parts->received_snapshots = std::make_unique<consensus::ReceivedSnapshots>(
      consensus::ReceivedSnapshots::Parts{.raft = *parts->consensus.raft,
                                          .raft_state = parts->shared.raft_state,
                                          .bulk = executors.bulk,
                                          .files = environment.files},
      config.snap_dir());
  parts->services = std::make_unique<MemberServices>(parts->network, parts->dependencies, parts->shared, parts->state,
                                                     parts->consensus);
  parts->jobs = std::make_unique<MemberJobs>(parts->network, parts->dependencies, parts->shared, parts->state,
                                             parts->consensus, *parts->services);
  return std::unique_ptr<Member>(new Member(std::move(parts)));
}

void Member::check_for_corruption(UniqueFunction<void(absl::Status)> done) {
  parts_->jobs->check_for_corruption([&p = *parts_, done = std::move(done)](absl::Status status) mutable {
    if (!status.ok() || !p.is_taken_over) return done(std::move(status));
    p.jobs->check_import([done = std::move(done)]() mutable { done(absl::OkStatus()); });
  });
}

void Member::start(Events events, LeaseExpiry expiry) {
  const consensus::MemberDependencies& dependencies = parts_->dependencies;
  parts_->jobs->listen(std::move(events));
  if (expiry == LeaseExpiry::suspended) parts_->jobs->lease_expirer().suspend();
  const auto cluster = parts_->state.machine->cluster();
  const MemberId self = dependencies.log.member;
  for (const membership::MemberRecord& remote : dependencies.log.remotes)
    if (remote.id != self) dependencies.peers.add_remote(remote.id, remote.peer_urls);
  for (const auto& [id, member] : cluster->members())
    if (id != self) dependencies.peers.add(id, member.peer_urls);
  parts_->consensus.start();
  parts_->jobs->start();
}

void Member::resume_lease_expiry() { parts_->jobs->lease_expirer().resume(); }

void Member::announce_stop() { parts_->jobs->announce_stop(); }

void Member::transfer_leadership(Task done) {
  Parts& p = *parts_;
  announce_stop();
  env::Executor& timers = p.dependencies.executors.timers;
  timers.post([&p, &timers, done = std::move(done)]() mutable {
    if (p.leader_transfer_timed_out) return done();
    p.services->transfer.step_down(
        timers, cluster::StepDownReason::shutdown, [&p, done = std::move(done)](const absl::Status& status) mutable {
          p.leader_transfer_timed_out = is(status, EtcdError::leader_transfer_timeout);
          if (!status.ok())
            p.dependencies.environment.log.warn(
                "leadership transfer failed",
                {{"local-member-id", p.dependencies.log.member}, {"error", message(status)}});
          done();
        });
  });
}

void Member::stop(Task stopped) {
  transfer_leadership([&p = *parts_, stopped = std::move(stopped)]() mutable {
    p.jobs->stop();
    p.consensus.stop([&p, stopped = std::move(stopped)]() mutable {
      p.state.save_tokens();
      stopped();
    });
  });
}

server::ClusterServices Member::cluster_services() {
  MemberServices& services = *parts_->services;
  return {services.membership, services.transfer, services.downgrades};
}

api::Services Member::services() { return parts_->services->v3.services(); }
server::Authenticator& Member::authenticator() { return parts_->services->authenticator; }
server::V3Server& Member::v3() { return parts_->services->v3; }
server::LongReads& Member::readers() { return parts_->services->readers; }
server::LeaseRequests& Member::leases() { return parts_->services->leases; }
const apply::GuardedLessor& Member::lessor() const { return parts_->state.machine->leases(); }
const auth::Permissions& Member::permissions() const { return parts_->state.auth; }
cluster::Incarnation Member::incarnation() const { return parts_->jobs->incarnation; }
cluster::MemberStatus Member::status() const { return parts_->jobs->status(); }
const consensus::MemberInfo& Member::info() const { return parts_->shared.view; }
const std::shared_ptr<watch::WatchFeed>& Member::watch_feed() { return parts_->state.watch_feed; }  // shared with hubs
consensus::RequestProposer& Member::proposer() { return parts_->services->proposer; }
consensus::MemberOperations& Member::operations() { return parts_->shared.operations; }
std::shared_ptr<backend::Backend> Member::backend() const { return parts_->shared.view.backend(); }
consensus::RepairSource& Member::repair_source() { return *parts_->consensus.repair_source; }
consensus::ProposalTimer* Member::proposal_timer() { return parts_->consensus.proposal_timer.get(); }

// Only before start(), because it reads the Raft log.
consensus::BackupSource Member::backup_source() {
  Parts& p = *parts_;
  return {
      p.dependencies.executors.apply,
      p.dependencies.executors.timers,
      *p.consensus.apply,
      *p.state.machine,
      p.consensus.log_writer(),
      p.shared.backend_snapshots,
      p.shared.view,
      p.services->proposer,
      p.services->proposer,
      p.jobs->backup_index,
      p.dependencies.config.wal_path(),
      p.dependencies.config.snap_dir(),
      p.dependencies.config.quota_like_etcd ? api::Quota(p.dependencies.config.quota_backend_bytes).limit_bytes() : -1,
      p.jobs->backup_status};
}

void Member::publish_health(cluster::MemberHealth health) { parts_->jobs->publish_health(std::move(health)); }
void Member::publish_load(const cluster::MemberLoad& load) { parts_->jobs->publish_load(load); }
const jobs::PrefixQuotas& Member::prefix_quotas() const { return parts_->jobs->prefix_quotas(); }

jobs::Scrubber* Member::scrubber() { return parts_->jobs->scrubber; }
const jobs::TimeKeeper& Member::time_keeper() const { return parts_->jobs->time_keeper(); }

void Member::receive(std::vector<raft::Message> messages, Task taken) {
  Logger& log = parts_->dependencies.environment.log;
  std::erase_if(messages, [&](raft::Message& m) {
    if (m.type == raft::MessageType::prop) return !apply::keep_valid_entries(m, log);
    // Without its database, a snapshot would get into the WAL but could never be installed.
    return m.type == raft::MessageType::snap;
  });
  parts_->consensus.raft->post_messages(std::move(messages), std::move(taken));
}

absl::Status Member::receive_snapshot(raft::Message message, const std::string& received_path) {
  if (message.snapshot && membership::holds_v2_user_data(message.snapshot->data.view()))
    parts_->dependencies.environment.log.warn(
        "keys of etcd's v2 API are not supported; those in a received snapshot are skipped",
        {{"from", message.from}, {"snapshot-index", message.snapshot->metadata.index}});
  return parts_->received_snapshots->receive(std::move(message), received_path);
}

bool Member::may_need_snapshot() const {
  const consensus::MemberInfo& member = info();
  const auto cluster = member.cluster();
  const bool is_alone = cluster->members().size() == 1 && cluster->find(member.member_id()) != nullptr;
  return !is_alone && member.leader() != member.member_id();
}

bool Member::is_voter() const {
  const auto cluster = info().cluster();
  const membership::MemberRecord* own = cluster->find(info().member_id());
  return own != nullptr && !own->is_learner;
}

bool Member::is_removed(MemberId id) const { return parts_->shared.view.cluster()->is_removed(id); }

void Member::report_duplicate(MemberId id, std::string_view address) { parts_->jobs->duplicates.add(id, address); }

void Member::report_unknown_peer(MemberId id, bool leads) {
  parts_->dependencies.executors.raft.post(
      [raft = parts_->consensus.raft.get(), id, leads] { raft->report_unknown_peer(id, leads); });
}

void Member::removed_by_peers() {
  parts_->consensus.apply->removed_by_peers();
  parts_->jobs->on_removed_by_peers();
}

void Member::report_unreachable(MemberId id) {
  parts_->dependencies.executors.raft.post([raft = parts_->consensus.raft.get(), id] { raft->report_unreachable(id); });
}

void Member::report_gone(MemberId id) {
  parts_->state.machine->releases().on_gone(id);
  parts_->dependencies.executors.raft.post([loss = parts_->consensus.exit_election.get(), id] { loss->on_gone(id); });
}

void Member::report_version(MemberId id, std::string_view version, std::string_view rules) {
  if (const auto release = api::parse_release(version))
    parts_->state.machine->releases().observe(id, *release, api::parse_release(rules));
}

std::string Member::rules_version() const { return parts_->state.machine->releases().oldest().to_string(); }

void Member::report_snapshot(MemberId id, raft::SnapshotStatus status) {
  parts_->dependencies.executors.raft.post(
      [raft = parts_->consensus.raft.get(), id, status] { raft->report_snapshot(id, status); });
  parts_->consensus.snapshot_sender->on_transfer_ended();
}

void Member::report_snapshot_refused(MemberId id) { parts_->consensus.snapshot_sender->on_refused(id); }

const raft::RawNode& Member::node() const { return parts_->consensus.raft->node(); }
bool Member::has_missed_entries() const { return parts_->consensus.raft->rollback_guard().has_missed_entries(); }

}  // namespace holdfast::member
