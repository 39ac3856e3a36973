#include "consensus/consensus.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/mutant.h"
#include "datadir/bootstrap.h"
#include "datadir/member_identity.h"

namespace holdfast::consensus {

void ElectionAfterLeaderExit::on_gone(MemberId id) {
  const raft::RawNode& node = parts_.raft.node();
  if (!options_.pre_vote || node.state() != raft::StateType::follower || node.lead() != id) return;
  if (std::exchange(skipped_in_, node.term()) == node.term()) return;
  const int ticks = options_.election_ticks - 1;
  parts_.log.info("the leader's process has exited; fast-forwarding election ticks",
                  {{"local-member-id", parts_.self}, {"leader", id}, {"forward-ticks", ticks}});
  parts_.raft.advance_ticks(ticks);
}

namespace {

raft::Config raft_config(const cluster::MemberConfig& config, const datadir::StoredLog& log, uint64_t seed) {
  raft::Config raft;
  raft.id = log.member;
  raft.election_tick = config.election_ticks;
  raft.heartbeat_tick = 1;
  raft.random_seed = seed;
  raft.max_size_per_message = config.raft_max_size_per_message;
  raft.max_inflight_messages = config.raft_max_inflight_messages;
  // Unsent appends keep their entries in memory, even after the log has been compacted.
  raft.max_inflight_bytes = std::max<uint64_t>(config.thresholds.backlog_bytes() / 2, raft.max_size_per_message);
  raft.check_quorum = true;
  raft.pre_vote = config.pre_vote;
  return raft;
}

RaftOwner::Options owner_options(const cluster::MemberConfig& config, raft::Config raft) {
  // RAL-17: compacts raft's in-memory log every 100 applied entries, or as often as snapshots are taken if that is more
  // often.
  constexpr uint64_t kCompactEvery = 100;
  const uint64_t catchup_bytes =
      std::clamp<uint64_t>(config.snapshot_catchup_entries, 5000, UINT32_MAX) * config.thresholds.catchup_entry_bytes;
  // What the PrefixGates of four followers can propose at once, if they have this member's configuration.
  const uint64_t delayed_bytes =
      4 * std::max<uint64_t>(config.limits.proposed_bytes.value, config.thresholds.backlog_bytes() / 2);
  return {std::move(raft),
          config.heartbeat_interval,
          {Index(config.snapshot_catchup_entries), std::min<uint64_t>(config.snapshot_count, kCompactEvery - 1) + 1,
           catchup_bytes},
          config.thresholds.backlog_bytes(),
          delayed_bytes};
}

}  // namespace

absl::Status Consensus::open() {
  RETURN_IF_ERROR(snapshotter_.remove_leftovers());
  // Deletes received databases that were installed, but not yet deleted, before a crash.
  RETURN_IF_ERROR(snapshotter_.release_databases(state_.machine->consistent_index() + 1));
  RETURN_IF_ERROR(open_raft());
  open_apply();
  if (dependencies_.config.time_proposals) {
    proposal_timer =
        std::make_unique<ProposalTimer>(dependencies_.environment.clock, *writer_, *apply, *state_.machine);
    apply->add_listener(*proposal_timer);
    raft->connect(*proposal_timer, *proposal_timer, *catch_up, *reads);
  } else {
    raft->connect(*writer_, *apply, *catch_up, *reads);
  }
  raft->publish_status_to([this](raft::Status status) { shared_.view.set_raft_status(std::move(status)); });
  timeouts_ = std::make_unique<RequestTimeouts>(
      *raft, *reads, shared_.waits, shared_.raft_state, dependencies_.peers,
      RequestTimeouts::Options{dependencies_.config.election_timeout(), dependencies_.log.member,
                               [this] { return state_.machine->cluster()->voters(); }});
  exit_election = std::make_unique<ElectionAfterLeaderExit>(
      ElectionAfterLeaderExit::Parts{
          .raft = *raft, .log = dependencies_.environment.log, .self = dependencies_.log.member},
      ElectionAfterLeaderExit::Options{dependencies_.config.election_ticks, dependencies_.config.pre_vote});
  return absl::OkStatus();
}

absl::Status Consensus::open_raft() {
  const auto& [config, environment, executors, peers, log] = dependencies_;
  const auto cluster = state_.machine->cluster();
  // Initial members are voters before their entries are applied, so that the first election needn't wait for that.
  const raft::ConfState conf_state =
      cluster->is_established() ? cluster->conf_state() : raft::ConfState{.voters = log.initial_members};
  const Index applied_before = state_.machine->consistent_index();
  if (config.force_new_cluster && log.reopened)
    RETURN_IF_ERROR(datadir::force_new_cluster(dependencies_.log, environment.log, conf_state, applied_before));
  auto made = datadir::make_raft_storage(dependencies_.log, conf_state, applied_before, config.backend_path());
  if (!made.ok()) return made.status();
  storage_ = *std::move(made);
  RaftOwner::Options options = owner_options(config, raft_config(config, log, environment.random.next()));
  const absl::StatusOr<bool> lacks_entries =
      datadir::has_marker(environment.files, config, datadir::Marker::lacks_entries);
  RETURN_IF_ERROR(lacks_entries.status());
  options.lacks_entries = *lacks_entries && !mutant("server.forgets_lost_entries");
  options.applied_lineage = [&machine = *state_.machine] { return machine.lineage(); };
  options.store_lacks_entries = [this](bool lacks) {
    writer_->after_appends([this, lacks] { store_lacks_entries(lacks); });
  };
  if (config.is_auto())
    options.on_needs_replacement = [this] {
      writer_->after_appends([this] {
        datadir::give_up_id(dependencies_.environment, dependencies_.config, datadir::Marker::retired,
                            "it lacks entries that it has acknowledged, and the leader has a quorum without it");
      });
    };
  options.free_log_space_if_low = [this] { return writer_->free_space_if_low(); };
  raft = std::make_unique<RaftOwner>(RaftOwner::Parts{.executor = executors.raft,
                                                      .log_executor = executors.log,
                                                      .storage = *storage_,
                                                      .raft_log = shared_.raft_log,
                                                      .log = environment.log,
                                                      .metrics = environment.metrics,
                                                      .raft_state = shared_.raft_state,
                                                      .waits = shared_.waits,
                                                      .ids = shared_.ids,
                                                      .peers = peers},
                                     std::move(options));
  raft->count_replayed(std::exchange(dependencies_.log.contents.entries, {}));
  reads = std::make_unique<ReadIndex>(executors.raft, shared_.ids, shared_.raft_state, *raft, environment.log,
                                      environment.metrics, ReadIndex::Options{config.request_timeout()});
  return absl::OkStatus();
}

void Consensus::store_lacks_entries(bool lacks) {
  const auto& [config, environment, executors, peers, log] = dependencies_;
  const absl::Status status = datadir::set_marker(environment.files, config, datadir::Marker::lacks_entries, lacks);
  if (!status.ok())
    environment.log.error("failed to store whether this member lacks entries",
                          {{"lacks-entries", lacks}, {"error", message(status)}});
}

void Consensus::open_apply() {
  const auto& [config, environment, executors, peers, log] = dependencies_;
  snapshot_installer_ = std::make_unique<SnapshotInstaller>(SnapshotInstaller::Parts{.apply = executors.apply,
                                                                                     .background = executors.bulk,
                                                                                     .files = environment.files,
                                                                                     .process = environment.process,
                                                                                     .log = environment.log,
                                                                                     .metrics = environment.metrics,
                                                                                     .state = state_,
                                                                                     .thresholds = config.thresholds},
                                                            config.snap_dir(), config.backend_path());
  apply = std::make_unique<ApplyOwner>(ApplyOwner::Parts{.executor = executors.apply,
                                                         .machine = *state_.machine,
                                                         .installer = *snapshot_installer_,
                                                         .raft = *raft,
                                                         .reads = *reads,
                                                         .waits = shared_.waits,
                                                         .raft_state = shared_.raft_state,
                                                         .peers = peers,
                                                         .log = environment.log,
                                                         .metrics = environment.metrics,
                                                         .thresholds = config.thresholds},
                                       log.member, log.snapshot.index);
  writer_ = std::make_unique<LogWriter>(LogWriter::Parts{.executor = executors.log,
                                                         .background = executors.bulk,
                                                         .wal = *log.wal,
                                                         .snapshotter = snapshotter_,
                                                         .raft = *raft,
                                                         .apply = *apply,
                                                         .peers = peers,
                                                         .process = environment.process,
                                                         .log = environment.log},
                                        log.member);
  // Entries may be applied before they are in the WAL, but the backend on disk must never be ahead of it.
  if (!mutant("server.backend_commits_before_the_log"))
    state_.set_commit_barrier([this](Task commit) { writer_->after_appends(std::move(commit)); });
  // The WAL since the last snapshot can't be purged, so it must not fill a small disk.
  uint64_t log_bytes = config.thresholds.snapshot_log_bytes;
  if (const auto space = environment.files.disk_space(config.wal_path()); space.ok())
    log_bytes = std::min(log_bytes, std::max<uint64_t>(space->total_bytes / 16, config.wal_segment_bytes / 4));
  snapshots_ =
      std::make_unique<SnapshotSaver>(executors.apply, *state_.machine, *writer_, environment.log, log.snapshot.index,
                                      SnapshotSaver::Options{config.snapshot_count, log_bytes, log.member});
  if (log.is_trimmed) snapshots_->force();
  state_.on_cluster_version_lowered([this] { snapshots_->force(); });
  apply->add_listener(*state_.watch_publisher);
  apply->add_listener(*snapshots_);
  snapshot_sender = std::make_unique<SnapshotSender>(SnapshotSender::Parts{.apply = executors.apply,
                                                                           .machine = *state_.machine,
                                                                           .snapshots = shared_.backend_snapshots,
                                                                           .raft = *raft,
                                                                           .peers = peers,
                                                                           .log = environment.log});
  constexpr int kCatchUpElectionTimeouts = 5;
  catch_up = std::make_unique<LogCatchUp>(
      LogCatchUp::Parts{.raft = *raft,
                        .bulk = executors.bulk,
                        .snapshots = *snapshot_sender,
                        .peers = peers,
                        .database_bytes = [this] { return shared_.view.db_size_in_use(); },
                        .files = environment.files,
                        .metrics = environment.metrics,
                        .log = environment.log},
      LogCatchUp::Options{
          config.wal_path(), config.catches_up_from_files,
          std::clamp<size_t>(config.raft_max_size_per_message, 1, config.thresholds.catchup_window_bytes),
          config.thresholds.catchup_window_bytes, kCatchUpElectionTimeouts * config.election_ticks});
  repair_source = std::make_unique<RepairSource>(RepairSource::Parts{.apply = executors.apply,
                                                                     .bulk = executors.bulk,
                                                                     .machine = *state_.machine,
                                                                     .member = shared_.view,
                                                                     .snapshots = shared_.backend_snapshots,
                                                                     .log = environment.log,
                                                                     .raft = *raft,
                                                                     .files = environment.files,
                                                                     .config = config});
}

void Consensus::release_segment(uint64_t sequence) {
  writer_->cut_after(sequence);
  dependencies_.executors.apply.post([this] { snapshots_->force(); });
}

void Consensus::start() {
  dependencies_.executors.raft.post([this] {
    raft->start();
    timeouts_->start();
  });
}

void Consensus::stop(Task stopped) {
  snapshot_installer_->stop();
  shared_.backend_snapshots.close();
  // First fail all waiting requests, because nothing will complete them. Then stop the owners in the order in which a
  // proposal passes them.
  shared_.waits.close(error(EtcdError::stopped));
  dependencies_.executors.raft.post([this, stopped = std::move(stopped)]() mutable {
    reads->close(error(EtcdError::stopped));
    timeouts_->stop();
    raft->stop();
    dependencies_.executors.log.post([this, stopped = std::move(stopped)]() mutable {
      writer_->stop();
      dependencies_.executors.apply.post([this, stopped = std::move(stopped)]() mutable {
        apply->stop();
        state_.watch_feed->close();
        snapshot_sender->stop();
        repair_source->stop();
        state_.backend->close(std::move(stopped), mvcc::index_last_records);
      });
    });
  });
}

}  // namespace holdfast::consensus
