#include "consensus/apply_owner.h"

#include <algorithm>
#include <functional>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "raft/raftpb.h"

namespace holdfast::consensus {

namespace {
size_t left_out_bytes(const apply::Result& result) {
  size_t bytes = 0;
  for (const apply::DeferredPairs& each : result.left_out) bytes += each.pairs->memory_bytes();
  return bytes;
}

constexpr api::Command kAddingCommands[] = {api::Command::put, api::Command::txn, api::Command::lease_grant};
constexpr env::Duration kCompactionPoll = std::chrono::milliseconds(5);

bool may_add_data(api::Command command) { return std::ranges::contains(kAddingCommands, command); }

bool has_command(const raft::Entry& entry, api::Command command) {
  return entry.type == raft::EntryType::normal && api::begins_with(entry.data.view(), command);
}
}  // namespace

ApplyOwner::ApplyOwner(Parts parts, MemberId self, Index applied)
    : parts_(parts),
      self_(self),
      applied_total_(parts.metrics.gauge("etcd_server_proposals_applied_total", "Consensus proposals applied.")),
      applied_(applied) {
  parts_.raft_state.set_applied(applied_);
}

void ApplyOwner::apply(raft::Message request) {
  // One put takes less time than a thread switch. Raft waits meanwhile, so only a member without peers does this.
  const bool here = request.entries.size() == 1 && has_command(request.entries[0], api::Command::put) &&
                    parts_.raft_state.has_applied_all_acknowledged();
  Task task = [this, request = std::move(request)]() mutable { enqueue(std::move(request)); };
  here ? parts_.executor.dispatch(std::move(task)) : parts_.executor.post(std::move(task));
}

void ApplyOwner::install(std::shared_ptr<const raft::Snapshot> snapshot) {
  parts_.executor.post([this, snapshot = std::move(snapshot)] { enqueue(*snapshot); });
}

void ApplyOwner::enqueue(Order request) {
  if (stopped_) return;
  requests_.push_back(std::move(request));
  if (!running_) run();
}

void ApplyOwner::removed_by_peers() {
  parts_.executor.post([this] {
    if (stopped_) return;
    for (ApplyListener* listener : listeners_) listener->on_removed_from_cluster();
  });
}

void ApplyOwner::stop() {
  stopped_ = true;
  requests_.clear();
}

void ApplyOwner::run() {
  running_ = false;
  while (!requests_.empty() && !stopped_) {
    backend::Backend& backend = parts_.machine.backend();
    if (backend.congested()) {
      // The disk is behind with batches that are already applied. The next requests wait here, and clients wait for
      // them (PUT-02).
      coverage_probe<"consensus.apply_waits_for_backend">();
      running_ = true;
      backend.when_uncongested([this] { run(); });
      return;
    }
    Order request = std::move(requests_.front());
    requests_.pop_front();
    if (const auto* snapshot = std::get_if<raft::Snapshot>(&request)) return begin_install(*snapshot);
    auto& entries = std::get<raft::Message>(request);
    if (execute(entries)) {
      finish(std::move(entries));
    } else {
      coverage_probe<"consensus.order_applied_in_parts">();
      requests_.push_front(std::move(request));
      running_ = !backend.congested();
      if (running_) return void(parts_.executor.post_after(kCompactionPoll, [this] { run(); }));
    }
  }
}

void ApplyOwner::begin_install(const raft::Snapshot& snapshot) {
  const raft::SnapshotMetadata& metadata = snapshot.metadata;
  CHECK(metadata.index > applied_, "unexpected leader snapshot at index {}, {} applied", metadata.index.value,
        applied_.value);
  running_ = true;
  parts_.raft_state.set_installs_snapshot(true);
  parts_.installer.install(snapshot, [this, metadata] { finish_install(metadata); });
}

void ApplyOwner::finish_install(const raft::SnapshotMetadata& snapshot) {
  if (stopped_) return;
  applied_ = snapshot.index;
  applied_term_ = snapshot.term;
  parts_.raft_state.set_applied(applied_);
  applied_total_.set(static_cast<double>(applied_.value));
  parts_.raft.executor().post([this] { parts_.reads.on_applied(); });
  parts_.peers.remove_all();
  for (const auto& [id, member] : parts_.machine.cluster()->members())
    if (id != self_) parts_.peers.add(id, member.peer_urls);
  for (ApplyListener* listener : listeners_) listener->on_installed(applied_);
  parts_.raft_state.set_installs_snapshot(false);
  run();
}

// A member that catches up would otherwise replay writes faster than it carries out the compactions between them.
bool ApplyOwner::waits_for_compaction(const raft::Entry& entry) {
  mvcc::Store& store = *parts_.machine.store();
  if (!store.is_full_until_compacted() || parts_.machine.no_space_alarm() ||
      std::ranges::none_of(kAddingCommands, std::bind_front(has_command, std::cref(entry))))
    return false;
  const env::Instant now = parts_.executor.now();
  if (!space_wait_ || space_wait_->target != store.compacted_revision()) space_wait_ = store.request_space(now);
  coverage_probe<"consensus.apply_waits_for_compaction">();
  return !space_wait_->is_over(store.compaction_progress(mvcc::SpaceIn::database), now) &&
         !mutant("apply.outruns_compactions");
}

// A pending compaction may make room, unless it has stalled.
bool ApplyOwner::is_out_of_space() const {
  apply::StateMachine& machine = parts_.machine;
  const mvcc::Store& store = *machine.store();
  if (machine.backend().quota_size() < store.options().database_bytes_max || machine.no_space_alarm()) return false;
  return !store.is_full_until_compacted() || mutant("apply.outruns_compactions") ||
         (space_wait_ && space_wait_->target == store.compacted_revision() &&
          space_wait_->is_over(store.compaction_progress(mvcc::SpaceIn::database), parts_.executor.now()));
}

// The entries may be old, and the cluster may have freed their space since. So it catches up first.
void ApplyOwner::check_space() {
  if (checks_space_ || !is_out_of_space()) return;
  checks_space_ = true;
  if (mutant("apply.outruns_compactions")) return raise_no_space_([this] { checks_space_ = false; });
  parts_.reads.add({&parts_.executor, [this](const absl::Status& status) {
                      checks_space_ = status.ok() && !stopped_ && is_out_of_space();
                      if (checks_space_) raise_no_space_([this] { checks_space_ = false; });
                    }});
}

// Returns false if it stops early. Small entries can cause large writes, and so congest the backend.
bool ApplyOwner::execute(raft::Message& request) {
  bool must_wait = false;
  const raft::Entry* expected = request.entries.begin();  // the first entry not passed to expect() yet
  for (const raft::Entry& entry : request.entries) {
    if (&entry == expected) {
      const auto left = static_cast<size_t>(request.entries.end() - expected);
      const size_t count = std::min(left, apply::StateMachine::kExpectedMax);
      parts_.machine.expect(expected, count);
      expected += count;
    }
    if (entry.index <= applied_) continue;
    must_wait = parts_.machine.backend().congested() || waits_for_compaction(entry);
    if (must_wait) break;
    CHECK(entry.index == applied_ + 1, "entry {} committed after {} applied", entry.index.value, applied_.value);
    apply_entry(entry);
    parts_.machine.backend().entry_boundary();
    applied_ = entry.index;
    applied_term_ = entry.term;
    // A large response doesn't wait for others, because its connection is charged only when it gets it.
    const bool is_large =
        !responses_.empty() && left_out_bytes(*responses_.back().result) > parts_.thresholds.piece_bytes;
    if (is_large || responses_.size() >= parts_.thresholds.response_batch_size) respond();
  }
  respond();
  parts_.raft_state.set_applied(applied_);
  applied_total_.set(static_cast<double>(applied_.value));
  return !must_wait;
}

void ApplyOwner::respond() {
  for (ApplyListener* listener : listeners_) listener->before_responses();
  if (!responses_.empty()) parts_.waits.trigger_all(responses_);
}

// Reports that the request is applied, in this sequence: first raft, then waiting reads, then the callers that proposed
// membership changes (CLU-11: raft must have finished this change before it gets the next one).
void ApplyOwner::finish(raft::Message request) {
  parts_.raft.executor().dispatch([this, responses = std::move(request.responses), conf = std::move(conf_results_),
                                   term = applied_term_]() mutable {
    parts_.raft.on_apply_done(std::move(responses));
    for (ConfResult& c : conf) parts_.waits.trigger(c.id, std::move(c.result));
    parts_.raft.repeat_lost_proposals(term);
  });
  conf_results_.clear();
  if (std::exchange(has_written_, false)) check_space();
  for (ApplyListener* listener : listeners_) listener->on_applied(applied_, applied_term_);
}

void ApplyOwner::apply_entry(const raft::Entry& entry) {
  if (entry.type == raft::EntryType::normal) {
    apply_normal(entry);
  } else {
    apply_conf_change(entry);
  }
}

void ApplyOwner::apply_normal(const raft::Entry& entry) {
  const bool should_apply = parts_.machine.begin_entry(entry.index, entry.term, entry.data.view());
  if (entry.data.empty()) {
    // A new leader's first entry is empty (PUT-18). Later empty entries in the same term are conf changes that raft
    // rejected. etcd treats them as the start of the term again, and so extends leases whose revocation is already
    // proposed.
    if (entry.term == term_begun_ && !mutant("server.ignored_conf_change_begins_a_term")) return;
    term_begun_ = entry.term;
    parts_.raft.executor().post([this] { parts_.reads.on_first_commit_in_term(); });
    const bool leading = parts_.raft_state.is_leader() && parts_.raft_state.term() == entry.term;
    for (ApplyListener* listener : listeners_) listener->on_first_commit_in_term(leading);
    parts_.raft_state.set_begun_term(entry.term);
    return;
  }
  if (entry_listener_ != nullptr && should_apply) entry_listener_->before_request(entry);
  const api::ParsedRequest* request = parts_.machine.parse(entry);
  if (request == nullptr) return;
  const uint64_t id = request->id();
  const bool has_waiter = parts_.waits.contains(id);
  if (!has_waiter) parts_.waits.note_remote_entry();
  std::unique_ptr<apply::Result> result =
      parts_.machine.apply(*request, {.should_apply = should_apply, .has_waiter = has_waiter});
  has_written_ = has_written_ || (should_apply && may_add_data(request->command()));
  if (result != nullptr) responses_.push_back({id, std::move(result)});
}

void ApplyOwner::apply_conf_change(const raft::Entry& entry) {
  const bool should_apply = parts_.machine.begin_entry(entry.index, entry.term, entry.data.view());
  absl::StatusOr<raft::ConfChange> change = absl::InvalidArgumentError("only conf changes of version 1 are used");
  if (entry.type == raft::EntryType::conf_change) change = raft::decode_conf_change(entry.data);
  if (!change.ok())
    return parts_.log.error("skipping a conf change that can't be applied",
                            {{"index", entry.index}, {"term", entry.term}, {"error", message(change.status())}});
  apply::ConfChangeOutcome outcome = parts_.machine.apply_conf_change(*change, should_apply);
  if (mutant("server.conf_change_applied_twice") && !should_apply)
    parts_.raft.executor().post(
        [raft = &parts_.raft, change = *change, at = entry.index] { raft->apply_conf_change(change, at); });
  if (outcome.notify_raft)
    parts_.raft.executor().post(
        [raft = &parts_.raft, change = outcome.for_raft, at = entry.index] { raft->apply_conf_change(change, at); });
  notify_peers(outcome);
  auto result = std::make_unique<apply::Result>();
  result->status = outcome.status;
  conf_results_.push_back({change->id, std::move(result)});
  if (outcome.removed_self)
    for (ApplyListener* listener : listeners_) listener->on_removed_from_cluster();
}

void ApplyOwner::notify_peers(const apply::ConfChangeOutcome& outcome) {
  using Effect = apply::ConfChangeOutcome::Effect;
  if (outcome.member == self_) return;
  switch (outcome.effect) {
    case Effect::added:
      return parts_.peers.add(outcome.member, outcome.peer_urls);
    case Effect::removed:
      return parts_.peers.remove(outcome.member);
    case Effect::updated:
      return parts_.peers.update(outcome.member, outcome.peer_urls);
    case Effect::none:
    case Effect::promoted:
      return;
  }
}

}  // namespace holdfast::consensus
