#include "consensus/raft_owner.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "raft/raftpb.h"

namespace holdfast::consensus {

namespace {
bool are_all_normal(const auto& entries) {
  return std::ranges::all_of(entries, [](const auto& entry) { return entry.type == raft::EntryType::normal; });
}
}  // namespace

raft::Config RaftOwner::with_parts(raft::Config config, Parts& parts) {
  config.storage = &parts.storage;
  config.logger = &parts.raft_log;
  config.async_storage_writes = true;
  config.apply_unstable_entries = true;
  return config;
}

RaftOwner::RaftOwner(Parts parts, Options options)
    : executor_(parts.executor),
      log_executor_(parts.log_executor),
      storage_(parts.storage),
      log_(parts.log),
      raft_state_(parts.raft_state),
      waits_(parts.waits),
      peers_(parts.peers),
      options_(options),
      node_(with_parts(options.config, parts), options.lacks_entries, options.applied_lineage),
      retention_(parts.storage, options.retention) {
  env::Metrics& m = parts.metrics;
  metrics_ = {
      &m.gauge("etcd_server_has_leader", "Whether or not a leader exists."),
      &m.gauge("etcd_server_is_leader", "Whether or not this member is a leader."),
      &m.counter("etcd_server_leader_changes_seen_total", "Leader changes seen."),
      &m.gauge("etcd_server_proposals_committed_total", "Consensus proposals committed."),
      &m.counter("etcd_server_heartbeat_send_failures_total",
                 "Leader heartbeats sent late, likely because the disk is slow."),
  };
  raft_state_.set_term(node_.term());
  raft_state_.set_committed(node_.committed());
  raft_state_.set_is_learner(node_.is_learner());
  raft_state_.set_lacks_entries(options_.lacks_entries);
}

RaftOwner::~RaftOwner() { executor_.cancel(tick_timer_); }

void RaftOwner::count_replayed(const std::vector<raft::Entry>& entries) {
  for (const raft::Entry& entry : entries) retention_.on_appended(raft::Entries(std::vector{entry}));
}

void RaftOwner::connect(AppendSink& append, ApplySink& apply, SnapshotSink& snapshots, ReadIndex& reads) {
  snapshots_ = &snapshots;
  append_ = &append;
  apply_ = &apply;
  reads_ = &reads;
}

void RaftOwner::start() {
  started_ = true;
  restart_ticks();
  schedule_ready();
}

void RaftOwner::restart_ticks() {
  executor_.cancel(tick_timer_);
  next_tick_ = executor_.now();
  last_tick_ = next_tick_;
  arm_tick();
}

void RaftOwner::advance_ticks(int ticks) {
  for (int i = 0; i < ticks; ++i) node_.tick();
  schedule_ready();
}

void RaftOwner::stop() {
  stopped_ = true;
  executor_.cancel(std::exchange(tick_timer_, 0));
  proposals_.clear();
}

void RaftOwner::arm_tick() {
  // Ticks keep their schedule. Those missed while the executor was busy are dropped, as by Go's ticker.
  const env::Duration interval =
      (alone_since_ != Index(0) ? kSingleMemberTickIntervals : 1) * options_.heartbeat_interval;
  next_tick_ = executor_.aligned(std::max(next_tick_ + interval, executor_.now()), interval);
  tick_timer_ = executor_.post_at(next_tick_, [this] { tick(); });
}

void RaftOwner::tick() {
  if (stopped_) return;
  const env::Instant now = executor_.now();
  const bool alone = node_.conf_state().voters.size() + node_.conf_state().learners.size() <= 1;
  if (raft_state_.is_leader() && !alone && now - last_tick_ > 2 * options_.heartbeat_interval) {
    metrics_.heartbeat_failures->increment();
    log_.warn("leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
              {{"heartbeat-interval", env::in_seconds(options_.heartbeat_interval)},
               {"took", env::in_seconds(now - last_tick_)}});
  }
  last_tick_ = now;
  node_.tick();
  snapshots_->on_tick();
  append_->write_commit_index();
  const auto is_awaited = [this](const Proposal& p) { return waits_.contains(p.id); };
  std::erase_if(submitted_, [&](const Submitted& each) { return std::ranges::none_of(each.proposals, is_awaited); });
  take_arrived();
  if (publish_status_) publish_status_(node_.raw().status());
  arm_tick();
  schedule_ready();
}

// Proposals wait until the log writer is idle, at most until the next tick. All that arrive during one fsync therefore
// share the next one, and one message to each follower.
void RaftOwner::post(Proposal proposal, env::Executor* caller) {
  {
    MutexLock lock(mutex_);
    arrived_.push_back(std::move(proposal));
    if (arrived_.size() > 1) return;
  }
  const auto take = [this] {
    take_arrived();
    schedule_ready();
  };
  // A leader needs the log writer's thread next anyway.
  if (caller != nullptr && is_idle_follower_.load(std::memory_order_relaxed)) return caller->relay(executor_, take);
  log_executor_.post([this, take] {
    executor_.dispatch(
        [this, take, free_bytes = options_.free_log_space_if_low ? options_.free_log_space_if_low() : std::nullopt] {
          if (gate_ != nullptr) gate_->set_log_space(free_bytes);
          take();
        });
  });
}

void RaftOwner::take_arrived() {
  MutexLock lock(mutex_);
  if (proposals_.empty()) return proposals_.swap(arrived_);
  std::move(arrived_.begin(), arrived_.end(), std::back_inserter(proposals_));
  arrived_.clear();
}

void RaftOwner::post_proposal(uint64_t id, SharedBytes data, bool only_as_leader, env::Executor* caller) {
  post({id, raft::EntryType::normal, std::move(data), only_as_leader}, caller);
}

void RaftOwner::post_conf_change(const raft::ConfChange& change, bool only_as_leader) {
  post({change.id, raft::EntryType::conf_change, SharedBytes(raft::encoded(change)), only_as_leader});
}

void RaftOwner::step_from_peer(raft::Message message) {
  if (message.type == raft::MessageType::app && !message.entries.empty() && is_backlog_full()) {
    // Durable entries that aren't committed may need a further append to be committed or replaced.
    const auto& log = node_.raw().raft().log();
    if (log.applied() < log.committed() || log.has_unstable()) return coverage_probe<"consensus.backlog_is_full">();
  }
  if (message.type == raft::MessageType::prop && (must_delay_proposals() || !delayed_proposals_.empty()) &&
      are_all_normal(message.entries)) {
    // Each follower's PrefixGate sends more only when a batch has timed out. Small proposals, such as alarms, get extra room.
    constexpr size_t kSmallBytes = 64 << 10;
    const size_t extra_bytes = memory_bytes(message.entries) <= kSmallBytes ? options_.delayed_bytes_max / 2 : 0;
    if (delayed_bytes_ > options_.delayed_bytes_max + extra_bytes) return;
    delayed_bytes_ += memory_bytes(message.entries) + sizeof message;
    return delayed_proposals_.push_back(std::move(message));
  }
  if (message.type != raft::MessageType::app_resp || snapshots_->on_append_response(message))
    node_.step_from_peer(std::move(message));
}

void RaftOwner::publish_rollback() {
  if (const Fence fence = node_.fence(); fence != raft_state_.fence())
    log_.audited(Audited::fence, LogLevel::info,
                 fence == Fence::none ? "this member is serving again" : describe(fence));
  raft_state_.set_fence(node_.fence());
  if (const bool lacks = rollback_guard().lacks_entries(); lacks != raft_state_.lacks_entries()) {
    raft_state_.set_lacks_entries(lacks);
    if (options_.store_lacks_entries) options_.store_lacks_entries(lacks);
  }
  if (!rollback_guard().needs_replacement() || has_requested_replacement_) return;
  has_requested_replacement_ = true;
  if (options_.on_needs_replacement) options_.on_needs_replacement();
}

void RaftOwner::add_to_backlog(const raft::Entries& entries) {
  if (entries.empty()) return;
  for (; !backlog_.empty() && backlog_.back().first >= entries.front().index; backlog_.pop_back())
    backlog_bytes_ -= backlog_.back().second;  // overwritten
  backlog_bytes_ += backlog_.emplace_back(entries.back().index, memory_bytes(entries)).second;
}

// Entries stay in memory until they are both durable and applied.
bool RaftOwner::is_backlog_full() {
  const auto& log = node_.raw().raft().log();
  const Index done = std::min(log.applied(), log.unstable().offset() - 1);
  for (; !backlog_.empty() && backlog_.front().first <= done; backlog_.pop_front())
    backlog_bytes_ -= backlog_.front().second;
  return backlog_bytes_ > options_.backlog_bytes_max;
}

bool RaftOwner::must_delay_proposals() { return is_backlog_full() && node_.state() == raft::StateType::leader; }

void RaftOwner::step_delayed_proposals() {
  if (delayed_proposals_.empty() || must_delay_proposals()) return;
  // The backlog grows only with the next Ready, so this counts what it will add.
  const size_t room = node_.state() == raft::StateType::leader ? options_.backlog_bytes_max - backlog_bytes_ : SIZE_MAX;
  for (size_t added = 0; !delayed_proposals_.empty() && added <= room; delayed_proposals_.pop_front()) {
    const size_t bytes = memory_bytes(delayed_proposals_.front().entries) + sizeof(raft::Message);
    added += bytes;
    delayed_bytes_ -= bytes;
    node_.step_from_peer(std::move(delayed_proposals_.front()));
  }
}

void RaftOwner::post_message(raft::Message message, Task stepped) {
  executor_.post([this, message = std::move(message), stepped = std::move(stepped)]() mutable {
    step_from_peer(std::move(message));
    if (stepped) stepped();
    schedule_ready();
  });
}

void RaftOwner::post_messages(std::vector<raft::Message> messages, Task taken) {
  executor_.dispatch([this, messages = std::move(messages), taken = std::move(taken)]() mutable {
    for (raft::Message& message : messages) step_from_peer(std::move(message));
    schedule_ready();
    taken();
  });
}

// Removes the conf changes that must wait from proposals_, except those that no client waits for any more.
std::vector<Proposal> RaftOwner::take_early_changes() {
  const auto is_change = [](const Proposal& p) { return p.type != raft::EntryType::normal; };
  std::vector<Proposal> early;
  if (std::none_of(proposals_.begin(), proposals_.end(), is_change)) return early;
  std::vector<Proposal> others;
  bool accepted = node_.accepts_conf_change();
  for (Proposal& p : proposals_) {
    if (!is_change(p)) {
      others.push_back(std::move(p));
    } else if (!accepted) {
      p.has_waited = true;
      early.push_back(std::move(p));
    } else if (p.has_waited) {
      waits_.fail(p.id, error(EtcdError::leader_changed));
    } else {
      accepted = false;
      others.push_back(std::move(p));
    }
  }
  proposals_ = std::move(others);
  drop_abandoned(early);
  return early;
}

void RaftOwner::begin_transfer(MemberId to) {
  executor_.post([this, to] {
    if (node_.state() == raft::StateType::leader) transfer_leader(to);
  });
}

absl::StatusOr<RaftControl::Match> RaftOwner::match_of(MemberId id) const {
  if (node_.state() != raft::StateType::leader) return error(EtcdError::not_leader);
  Match match;
  bool known = false;
  node_.raw().visit_progress([&](MemberId member, const raft::Progress& progress) {
    if (member == id) match.member = progress.match;
    if (member == node_.id()) match.leader = progress.match;
    known = known || member == id;
  });
  if (!known) return error(EtcdError::member_not_found);
  return match;
}

void RaftOwner::query_match_index(MemberId id, env::Executor& reply_on,
                                  UniqueFunction<void(absl::StatusOr<Match>)> done) {
  executor_.post([this, id, &reply_on, done = std::move(done)]() mutable {
    reply_on.post([match = match_of(id), done = std::move(done)]() mutable { done(std::move(match)); });
  });
}

void RaftOwner::request_read_index(uint64_t request_id) {
  std::string context;
  wire::append_be64(context, request_id);
  // Otherwise, ReadIndex repeats the request after the first commit of the term.
  if (node_.read_index(SharedBytes(context))) schedule_ready();
}

void RaftOwner::transfer_leader(MemberId to) {
  node_.transfer_leader(to);
  schedule_ready();
}

void RaftOwner::set_gate(std::unique_ptr<PrefixGate> gate) {
  if (gate_ != nullptr) gate_->release(proposals_);
  gate_ = std::move(gate);
  schedule_ready();
}

void RaftOwner::campaign() {
  node_.campaign();
  schedule_ready();
}

void RaftOwner::set_sole_voter_check(GuardedNode::SoleVoterCheck result) {
  node_.set_sole_voter_check(result);
  schedule_ready();
}

void RaftOwner::impose_fence(Fence fence) {
  node_.impose_fence(fence);
  schedule_ready();
}

void RaftOwner::report_committed(raft::EntryId entry, Term peer_term) {
  if (node_.fence() != Fence::none && node_.fence() != Fence::lost_entries) return;
  if (node_.report_committed(entry, peer_term)) schedule_ready();
}

void RaftOwner::report_unknown_peer(MemberId id, bool leads) {
  node_.report_unknown_peer(id, leads);
  schedule_ready();
}

void RaftOwner::report_unreachable(MemberId id) {
  node_.report_unreachable(id);
  schedule_ready();
}

void RaftOwner::report_snapshot(MemberId id, raft::SnapshotStatus status) {
  node_.report_snapshot(id, status);
  schedule_ready();
}

void RaftOwner::apply_conf_change(const raft::ConfChange& change, Index entry) {
  node_.apply_conf_change(change, entry);
  raft_state_.set_is_learner(node_.is_learner());
  publish_alone_since();  // before the client that added a member gets its response
  schedule_ready();
}

void RaftOwner::publish_alone_since() {
  if (!node_.leads_alone()) {
    const bool was_alone = alone_since_ != Index(0);
    alone_since_ = Index(0);
    if (was_alone && !stopped_) restart_ticks();
  } else if (alone_since_ == Index(0) && node_.knows_commit_index()) {
    alone_since_ = node_.committed();
  }
  raft_state_.set_alone_since(alone_since_);
}

void RaftOwner::schedule_ready() {
  if (ready_scheduled_ || !started_ || stopped_) return;
  ready_scheduled_ = true;
  // This is a separate task, so that everything queued before it goes into the same Ready, and so into the same write
  // to disk.
  executor_.post([this] {
    ready_scheduled_ = false;
    run_ready();
  });
}

void RaftOwner::drop_proposals_of_a_leader() {
  if (node_.state() == raft::StateType::leader || mutant("server.deposed_leader_revokes_leases")) return;
  std::erase_if(proposals_, [this](const Proposal& p) {
    if (p.only_as_leader) waits_.fail(p.id, error(EtcdError::not_leader));
    return p.only_as_leader;
  });
}

void RaftOwner::drop_abandoned(std::vector<Proposal>& proposals) {
  for (const Proposal& p : proposals) waits_.drop_if_abandoned(p.id);
  std::erase_if(proposals, [this](const Proposal& p) { return !waits_.contains(p.id); });
}

bool RaftOwner::hears_leader() const {
  return node_.has_leader() && (node_.state() == raft::StateType::leader ||
                                2 * node_.raw().raft().election_elapsed() <= options_.config.election_tick);
}

void RaftOwner::refuse_queued_proposals(env::Instant now) {
  std::erase_if(proposals_, [&](const Proposal& p) { return waits_.refuse_if_due(p.id, now); });
  if (mutant("server.refuses_submitted_proposals"))
    for (const Submitted& each : submitted_)
      for (const Proposal& p : each.proposals) waits_.refuse_if_due(p.id, now);
}

// Without a leader, and while leadership is being transferred, proposals stay in this queue until there is a new
// leader, or until their clients have stopped waiting; etcd keeps them in a channel. The memory budget of clients
// bounds the queue.
void RaftOwner::submit_proposals() {
  drop_proposals_of_a_leader();
  if (proposals_.empty() && (gate_ == nullptr || !gate_->is_holding())) return;
  if (must_delay_proposals() && are_all_normal(proposals_)) return drop_abandoned(proposals_);
  const bool must_wait = !hears_leader() || node_.raw().raft().lead_transferee() != raft::kNone;
  if (must_wait || were_waiting_) drop_abandoned(proposals_);
  were_waiting_ = must_wait;
  if (gate_ != nullptr && !raft_state_.is_leader()) gate_->set_log_space(std::nullopt);
  if (gate_ != nullptr) must_wait ? gate_->release(proposals_) : gate_->filter(proposals_, executor_.now());
  if (must_wait) {
    for (Proposal& p : proposals_) p.has_waited = true;
    return;
  }
  std::vector<Proposal> early = take_early_changes();
  if (proposals_.empty()) {
    proposals_ = std::move(early);
    return;
  }
  std::vector<raft::Entry> entries;
  entries.reserve(proposals_.size());
  for (Proposal& p : proposals_) entries.push_back({.type = p.type, .data = p.data});
  if (node_.propose(raft::Entries(std::move(entries))) != raft::StepResult::ok) {
    const absl::Status dropped = make_status(absl::StatusCode::kUnknown, text(raft::StepResult::proposal_dropped));
    for (const Proposal& p : proposals_) waits_.fail_dropped(p.id, dropped);
  } else if (alone_since_ == Index(0)) {
    submitted_.push_back({node_.term(), std::move(proposals_)});
  }
  proposals_.clear();
  if (!early.empty()) proposals_ = std::move(early);
}

void RaftOwner::repeat_lost_proposals(Term applied_term) {
  for (; !submitted_.empty() && submitted_.front().term < applied_term; submitted_.pop_front())
    for (Proposal& p : submitted_.front().proposals) {
      waits_.drop_if_abandoned(p.id);
      if (p.only_as_leader) {
        waits_.fail(p.id, error(EtcdError::not_leader));
      } else if (p.type != raft::EntryType::normal) {
        // The former leader may still look connected, so even a new check could pass wrongly.
        waits_.fail(p.id, error(EtcdError::timeout_due_to_leader_fail));
      } else if (waits_.contains(p.id)) {
        coverage_probe<"consensus.lost_proposal_repeated">();
        if (gate_ != nullptr) gate_->on_lost(p.id);
        proposals_.push_back(std::move(p));
        schedule_ready();
      }
    }
}

// The messages themselves keep the order that safety requires: a message that depends on a durable write is one of the
// responses in the request to the log writer, which delivers them after the fsync.
void RaftOwner::run_ready() {
  if (stopped_) return;
  node_.propose_delayed_changes();
  step_delayed_proposals();
  submit_proposals();
  while (node_.has_ready()) {
    raft::Ready ready = node_.ready();
    // 1. Publish the leader and the commit index, before other components act on them.
    raft_state_.set_term(node_.term());
    publish_alone_since();
    if (ready.soft_state) publish(*ready.soft_state);
    if (ready.hard_state) {
      raft_state_.set_committed(ready.hard_state->commit);
      metrics_.committed->set(static_cast<double>(ready.hard_state->commit.value));
    }
    // 2. Send requests to the log writer and the apply owner, and messages to the other members. A leader sends its
    //    appends while its own disk is still writing (PUT-22).
    dispatch(std::move(ready.messages));
    // 3. Pass on the confirmed read indexes.
    if (!ready.read_states.empty()) reads_->on_read_states(ready.read_states);
    step_delayed_proposals();
    submit_proposals();
  }
  publish_rollback();
  is_idle_follower_.store(!raft_state_.is_leader() && !node().raft().log().has_unstable(), std::memory_order_relaxed);
}

void RaftOwner::dispatch(std::vector<raft::Message> messages) {
  std::vector<raft::Message> outgoing;
  for (raft::Message& message : messages) {
    if (message.to == raft::kLocalAppendThread) {
      add_to_backlog(message.entries);
      append_->append(std::move(message));
    } else if (message.to == raft::kLocalApplyThread) {
      apply_->apply(std::move(message));
    } else if (message.type == raft::MessageType::snap) {
      snapshots_->request(std::move(message));
    } else {
      // So no later leader accepts it, and repeat_lost_proposals() can't make it take effect twice.
      if (message.type == raft::MessageType::prop && message.from == node_.id() &&
          !mutant("server.proposal_without_term"))
        message.term = node_.term();
      outgoing.push_back(std::move(message));
    }
  }
  if (!outgoing.empty()) peers_.send(std::move(outgoing));
}

void RaftOwner::publish(const raft::SoftState& state) {
  const MemberId before = raft_state_.lead();
  const bool changed = state.lead != raft::kNone && state.lead != before;
  raft_state_.set_state(state.state);
  raft_state_.set_lead(state.lead);
  metrics_.has_leader->set(state.lead != raft::kNone);
  metrics_.is_leader->set(state.state == raft::StateType::leader);
  if (changed) {
    if (state.state == raft::StateType::leader) leader_elected_at_ = executor_.now();
    metrics_.leader_changes->increment();
  }
  take_arrived();  // so that a leader's own proposals don't outlive its term
  if (changed) reads_->on_leader_change();
  for (LeadershipListener* listener : listeners_) listener->on_leadership(state.lead, state.state);
}

void RaftOwner::on_append_done(raft::Message request) {
  // The entries are durable now. Add them to the storage first: the node may read them there from the first response
  // on.
  if (request.snapshot && !request.snapshot->empty()) {
    const bool newer = storage_.apply_snapshot(*request.snapshot);
    CHECK(newer, "snapshot at index {} is older than the log", request.snapshot->metadata.index.value);
    if (!mutant("server.repeats_proposals_in_snapshot")) submitted_.clear();  // the snapshot may contain them
    node_.on_snapshot_saved(request.snapshot->metadata);
    raft_state_.set_is_learner(node_.is_learner());
  }
  if (!request.entries.empty()) storage_.append(request.entries);
  retention_.on_appended(request.entries);
  for (raft::Message& response : request.responses) {
    if (response.to == node_.id()) node_.step_from_storage(std::move(response));
  }
  schedule_ready();
}

void RaftOwner::on_apply_done(std::vector<raft::Message> responses) {
  for (raft::Message& response : responses) node_.step_from_storage(std::move(response));
  reads_->on_applied();
  retention_.on_applied(node_);
  schedule_ready();
}

}  // namespace holdfast::consensus
