#include "consensus/guarded_node.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/mutant.h"
#include "raft/confchange.h"

namespace holdfast::consensus {

namespace {

// Membership changes are rare, and each member submits one at a time.
constexpr size_t kDelayedChangesMax = 64;

// No cluster reaches this term or index, and incrementing it can't overflow.
constexpr uint64_t kCounterMax = uint64_t{1} << 62;
// In election timeouts. A leader tries to transfer leadership after two (jobs::StallMonitor).
constexpr int kUnsavedTimeoutsMax = 3;
constexpr int kTicksBetweenErrors = 50;

bool is_valid_snapshot(const raft::Message& message, const raft::ProgressTracker& tracker) {
  if (!message.snapshot) return false;
  const raft::SnapshotMetadata& snapshot = message.snapshot->metadata;
  if (snapshot.index.value > kCounterMax || snapshot.term > message.term) return false;
  const auto restored = raft::restore_configuration(tracker.emptied(), snapshot.index, snapshot.conf_state);
  return restored.ok() && raft::equivalent(snapshot.conf_state, raft::conf_state(restored->config));
}

bool has_conf_change(const raft::Message& message) {
  return std::any_of(message.entries.begin(), message.entries.end(),
                     [](const raft::Entry& entry) { return entry.type != raft::EntryType::normal; });
}

bool is_removal(const raft::Entry& entry) {
  if (entry.type != raft::EntryType::conf_change) return false;
  const auto change = raft::decode_conf_change(entry.data);
  return change.ok() && change->type == raft::ConfChangeType::remove_node;
}

bool is_from_leader_or_candidate(const raft::Message& m) {
  using enum raft::MessageType;
  return m.type == heartbeat || m.type == app || m.type == snap || m.type == timeout_now || is_vote_request(m);
}

// Delays vote requests until the candidate's own vote is on disk (Raft paper 5.2, 5.6): they become responses of the
// request to the log writer. etcd members also send messages only after saving, unless they lead. With asynchronous
// storage writes, raft itself would send the requests at once and delay only its own vote. Then a candidate could be
// elected, forget the term in a crash, and be elected in the same term again, with other entries.
void request_votes_when_saved(std::vector<raft::Message>& messages) {
  const auto request = std::find_if(messages.begin(), messages.end(),
                                    [](const raft::Message& m) { return m.to == raft::kLocalAppendThread; });
  if (request == messages.end()) return;
  const auto is_request = [](const raft::Message& m) { return m.type == raft::MessageType::vote; };
  for (raft::Message& message : messages)
    if (is_request(message)) request->responses.push_back(std::move(message));
  std::erase_if(messages, is_request);
}

// Drops an empty append if the next one for its follower begins at the same index, and so supersedes it.
void drop_superseded_commits(std::vector<raft::Message>& messages) {
  for (auto m = messages.begin(); m != messages.end(); ++m) {
    if (m->type != raft::MessageType::app || !m->entries.empty()) continue;
    const auto next =
        std::find_if(m + 1, messages.end(), [&](const raft::Message& later) { return later.to == m->to; });
    if (next != messages.end() && next->type == m->type && next->term == m->term && next->index == m->index)
      m->to = raft::kNone;
  }
  std::erase_if(messages, [](const raft::Message& m) { return m.to == raft::kNone; });
}

}  // namespace

GuardedNode::GuardedNode(const raft::Config& config, bool lacks_entries, AppliedLineage applied)
    : RawNode(config),
      logger_(*config.logger),
      unsaved_ticks_max_(kUnsavedTimeoutsMax * config.election_tick),
      silent_ticks_max_(config.election_tick),
      rollback_(raft(), config, lacks_entries, std::move(applied)),
      conf_state_(config.storage->initial_state().conf_state) {
  if (!mutant("server.campaigns_with_old_voters")) commit_superseded_changes();
}

// A leader appends a membership change only after the previous one is committed. But a crash can cut a write between the
// entries and the commit index. The voters of two changes ago may have a majority that doesn't overlap today's.
void GuardedNode::commit_superseded_changes() {
  const auto uncommitted = raft().log().entries(committed() + 1, UINT64_MAX);
  CHECK(uncommitted.ok());
  Index previous, last;
  for (const raft::Entry& entry : *uncommitted)
    if (entry.type != raft::EntryType::normal) previous = std::exchange(last, entry.index);
  if (previous) commit_to(previous);
}

void GuardedNode::tick() {
  if (quiet_ticks_ > 0) --quiet_ticks_;
  const raft::Unstable& unsaved = raft().log().unstable();
  const bool has_saved = std::exchange(first_unsaved_, unsaved.offset()) != unsaved.offset();
  unsaved_ticks_ = has_saved || (unsaved.empty() && unsaved.snapshot() == nullptr) ? 0 : unsaved_ticks_ + 1;
  rollback_.tick();
  idle_ticks_ = may_campaign() ? 0 : idle_ticks_ + 1;
  if (idle_ticks_ == 0) RawNode::tick();
  // A voter notices the loss of its leader by campaigning. Clients that require a leader must leave a learner too.
  const int64_t silent_ticks = idle_ticks_ + (is_learner() ? raft().election_elapsed() : 0);
  if (silent_ticks > silent_ticks_max_ && has_leader()) (void)forget_leader();
}

void GuardedNode::campaign() {
  if (may_campaign()) (void)RawNode::campaign();
}

bool GuardedNode::is_only_voter() const {
  return conf_state_.voters.size() == 1 && conf_state_.voters.front() == id() && conf_state_.voters_outgoing.empty();
}

void GuardedNode::step_down_if_fenced() {
  if (fence() != Fence::none && (has_leader() || state() != raft::StateType::follower)) step_down();
}

void GuardedNode::impose_fence(Fence fence) {
  if (imposed_fence_ != Fence::other_history) imposed_fence_ = fence;
  step_down_if_fenced();
}

void GuardedNode::report_unknown_peer(MemberId id, bool leads) {
  const auto pending = pending_learners_of_sole_voter();
  if (!pending || pending->contains(id) || id == last_removed_ || raft().tracker().progress.find(id) != nullptr) return;
  if (leads)
    rollback_.reject_as_sole_voter({.type = raft::MessageType::heartbeat, .from = id});
  else
    rollback_.on_stranger(id, "contacts it");
  step_down_if_fenced();
}

Fence GuardedNode::fence() const {
  if (imposed_fence_ != Fence::none) return imposed_fence_;
  return sole_voter_check_ == SoleVoterCheck::contradicted && is_only_voter() ? Fence::other_history
                                                                              : rollback_.fence();
}

void GuardedNode::set_sole_voter_check(SoleVoterCheck result) {
  sole_voter_check_ = result;
  if (!may_campaign() && state() != raft::StateType::follower) step_down();
}

std::optional<std::set<MemberId>> GuardedNode::pending_learners_of_sole_voter() const {
  const auto& log = raft().log();
  // A member that catches up passes through configurations that are long gone, such as that of the first entry.
  if (!is_only_voter() || rollback_.lacks_entries() || log.last_id().term <= Term(1)) return std::nullopt;
  const auto pending = log.entries(applied() + 1, UINT64_MAX);
  if (!pending.ok()) return std::nullopt;  // a snapshot is being installed
  std::set<MemberId> learners;
  for (const raft::Entry& entry : *pending) {
    if (entry.type == raft::EntryType::normal) continue;
    const auto change = raft::decode_conf_change(entry.data);
    if (!change.ok() || (change->type == raft::ConfChangeType::add_node && change->node_id != id()))
      return std::nullopt;
    if (change->type == raft::ConfChangeType::add_learner_node) learners.insert(change->node_id);
  }
  return learners;
}

// Returns why raft must not process the message, or an empty string.
std::string_view GuardedNode::rejection_reason(const raft::Message& m) const {
  using enum raft::MessageType;
  if (m.to != id()) return "it is meant for another member";
  if (m.from == id() || m.from == raft::kNone || raft::is_local_target(m.from)) return "its sender is invalid";
  if (m.term.value > kCounterMax || m.index.value > kCounterMax) return "its term or index is too large";
  if (m.term == Term(0) && m.type != prop && m.type != raft::MessageType::read_index) return "it has no term";
  if (m.type == snap && !is_valid_snapshot(m, raft().tracker())) return "its snapshot is invalid";
  const Index last = raft().log().last_index();
  if (m.type == app_resp && !m.reject && state() == raft::StateType::leader && m.term == term() && m.index > last)
    return "it acknowledges entries that don't exist";
  if (imposed_fence_ != Fence::none) return describe(imposed_fence_);
  return unsaved_ticks_ > unsaved_ticks_max_ ? "this member's disk hangs" : "";
}

bool GuardedNode::admit(const raft::Message& message) {
  std::string_view objection = rejection_reason(message);
  if (objection.empty() && is_only_voter() && is_from_leader_or_candidate(message) &&
      pending_learners_of_sole_voter()) {
    if (message.from == last_removed_) return false;
    objection = rollback_.reject_as_sole_voter(message);
  }
  if (objection.empty()) objection = rollback_.check(message);
  if (objection.empty()) return true;
  step_down_if_fenced();
  if (quiet_ticks_ == 0) {
    quiet_ticks_ = kTicksBetweenErrors;
    if (fence() == Fence::lost_entries && raft().tracker().progress.find(message.from) != nullptr &&
        message.from != id())
      notified_peer_ = message.from;
    logger_.error("{:x} [lastindex: {}] dropped {} from {:x} [term: {}, index: {}, commit: {}]: {}", id().value,
                  raft().log().last_index().value, raft::name(message.type), message.from.value, message.term.value,
                  message.index.value, message.commit.value, objection);
  }
  return false;
}

bool GuardedNode::report_committed(raft::EntryId entry, Term peer_term) {
  if (has_leader() || peer_term.value > kCounterMax || entry.index <= committed()) return false;
  if (!entry.term || raft().log().term_or_zero(entry.index) != entry.term) return false;
  commit_to(entry.index);
  // A campaign must begin with the new voters. A leader of an earlier term may not have the entry.
  step_down(peer_term);
  return true;
}

// The member with the longest log may not know that a removal is committed, and then waits for too many votes.
void GuardedNode::learn_commit_from(const raft::Message& request) {
  const auto& log = raft().log();
  if (has_leader() || request.commit <= committed() || request.commit > request.index) return;
  if (!request.log_term || log.term_or_zero(request.index) != request.log_term) return;
  const auto entries = log.entries(committed() + 1, UINT64_MAX);
  const auto is_committed_removal = [&](const raft::Entry& entry) {
    return entry.index <= request.commit && is_removal(entry);
  };
  if (!entries.ok() || std::none_of(entries->begin(), entries->end(), is_committed_removal)) return;
  const Term peer_term = request.term - (request.type == raft::MessageType::pre_vote ? 1 : 0);
  if (peer_term <= term()) report_committed({log.term_or_zero(request.commit), request.commit}, peer_term);
}

void GuardedNode::step_from_peer(raft::Message message) {
  if (!admit(message)) return;
  if (message.from == lead()) idle_ticks_ = 0;
  if (is_vote_request(message)) {
    // Without pre-vote, raft ignores a candidate of an earlier term. One that this member doesn't know as a voter gets no
    // vote requests either, so it would never learn the term. Raft does reject a pre-vote with the current term.
    if (message.term < term() && !has_leader() && !raft().tracker().config.voters.contains(message.from)) {
      message.type = raft::MessageType::pre_vote;
      return (void)step(std::move(message));
    }
    (void)step(message);
    return learn_commit_from(message);
  }
  // Raft delays early read-index requests itself, except if there is only one voter. Its learners repeat them when they
  // have applied the first entry of its term.
  const bool only_voter = conf_state_.voters.size() <= 1 && conf_state_.voters_outgoing.empty();
  const bool too_early = only_voter && !knows_commit_index() && !mutant("server.only_voter_tells_learners_too_early");
  if (message.type == raft::MessageType::read_index && (too_early || is_only_voter_another())) return;
  // A sole voter that runs etcd does respond to them, with the commit index that it had saved before a crash.
  if (message.type == raft::MessageType::read_index_resp && only_voter &&
      !mutant("server.only_voter_tells_learners_too_early")) {
    if (raft().log().term_or_zero(committed()) != message.term) return;
    message.index = std::max(message.index, committed());
  }
  // A proposal with a term is meant for that term's leader alone (docs/decisions/0101).
  if (message.type == raft::MessageType::prop && message.term != Term(0) && state() != raft::StateType::leader) return;
  // The sender may have applied the previous change, and responded to its client, before this member has.
  if (message.type == raft::MessageType::prop && has_conf_change(message) && !accepts_conf_change()) {
    coverage_probe<"consensus.forwarded_conf_change_delayed">();
    // Otherwise its checks didn't cover that change, and a removal could cost the quorum. etcd drops it too.
    const bool is_concurrent = raft().pending_conf_index() > committed() || !delayed_changes_.empty();
    if (is_concurrent) {
      std::vector<raft::Entry> kept(message.entries.begin(), message.entries.end());
      std::erase_if(kept, is_removal);
      if (kept.empty()) return;
      message.entries = raft::Entries(std::move(kept));
    }
    if (delayed_changes_.size() < kDelayedChangesMax) delayed_changes_.push_back(std::move(message));
    return;
  }
  // A heartbeat doesn't prove that the logs match. If the disk has lost the write that replaced some entries, it would
  // commit the old ones. Appends carry the commit index too.
  if (message.type == raft::MessageType::heartbeat && raft().log().last_id().term != message.term)
    message.commit = std::min(message.commit, committed());
  const bool is_empty_append = message.type == raft::MessageType::app && message.entries.empty();
  const bool is_append = message.type == raft::MessageType::app || message.type == raft::MessageType::snap;
  const Index committed_before = committed();
  (void)step(std::move(message));
  if (is_append && !(is_empty_append && committed() > committed_before)) owes_acknowledgement_ = true;
}

void GuardedNode::step_from_storage(raft::Message response) {
  // All requests that were submitted during one fsync report the same last entry. Raft would log a line for each.
  if (response.type == raft::MessageType::storage_append_resp && response.index < raft().log().unstable().offset())
    response.index = Index(0);
  (void)step(std::move(response));
}

bool GuardedNode::read_index(SharedBytes context) {
  if (!knows_commit_index() && !mutant("server.only_voter_reads_too_early")) return false;
  if (is_only_voter_another()) return false;
  RawNode::read_index(std::move(context));
  return true;
}

raft::Ready GuardedNode::ready() {
  raft::Ready ready = RawNode::ready();
  for (raft::Message& message : ready.messages) {
    // A leader's append may have arrived since the campaign began.
    if (is_vote_request(message) && state() != raft::StateType::follower &&
        raft().log().last_id() == raft::EntryId{message.log_term, message.index})
      message.commit = committed();
    rollback_.annotate(message);
    for (raft::Message& response : message.responses) rollback_.annotate(response);
  }
  if (notified_peer_) ready.messages.push_back(rollback_.loss_notice(std::exchange(notified_peer_, {})));
  if (!mutant("server.asks_for_votes_before_saved")) request_votes_when_saved(ready.messages);
  drop_superseded_commits(ready.messages);
  for (raft::Message& message : ready.messages)
    if (message.to == raft::kLocalAppendThread) drop_repeated_acknowledgements(message.responses);
  return ready;
}

// If the first acknowledgement was lost, the leader retries after each heartbeat, until its append commits nothing new.
void GuardedNode::drop_repeated_acknowledgements(std::vector<raft::Message>& responses) {
  const bool is_owed = std::exchange(owes_acknowledgement_, false);
  std::erase_if(responses, [&](const raft::Message& m) {
    if (m.type != raft::MessageType::app_resp || m.reject || m.to == id()) return false;
    if (m.index == Index(0)) return false;  // it tells a stale leader the current term
    const std::pair position(m.term, m.index);
    return std::exchange(acknowledged_, position) == position && !is_owed;
  });
}

bool GuardedNode::accepts_conf_change() const { return raft().pending_conf_index() <= applied(); }

void GuardedNode::propose_delayed_changes() {
  while (!delayed_changes_.empty() && accepts_conf_change()) {
    if (delayed_changes_.front().term == Term(0) || state() == raft::StateType::leader)
      (void)step(std::move(delayed_changes_.front()));
    delayed_changes_.pop_front();
  }
}

void GuardedNode::apply_conf_change(const raft::ConfChange& change, Index entry) {
  conf_state_ = RawNode::apply_conf_change(change, entry);
  if (change.type == raft::ConfChangeType::remove_node) last_removed_ = change.node_id;
}

bool GuardedNode::knows_commit_index() const {
  if (state() != raft::StateType::leader) return true;
  const auto committed_in = raft().log().term(committed());
  return committed_in.ok() && *committed_in == term();
}

bool GuardedNode::is_only_voter_another() const {
  return state() == raft::StateType::leader && conf_state_.voters.size() == 1 && conf_state_.voters.front() != id() &&
         !mutant("server.removed_leader_reads_alone");
}

bool GuardedNode::leads_alone() const {
  if (state() != raft::StateType::leader || is_only_voter_another()) return false;
  if (mutant("server.leader_reads_as_if_alone")) return true;
  return conf_state_.voters.size() == 1 && conf_state_.voters_outgoing.empty() && conf_state_.learners.empty() &&
         conf_state_.learners_next.empty();
}

bool GuardedNode::is_learner() const {
  const std::vector<MemberId>& learners = conf_state_.learners;
  return std::find(learners.begin(), learners.end(), id()) != learners.end();
}

void LogRetention::on_appended(const raft::Entries& entries) {
  if (entries.empty()) return;
  const uint64_t bytes = memory_bytes(entries);
  appends_.push_back({entries.back().index, bytes});
  bytes_ += bytes;
}

// Returns the last index that needn't be kept.
Index LogRetention::drop_appends(Index applied) {
  Index last(applied - std::min(applied, options_.catchup_entries));
  for (; !appends_.empty(); appends_.pop_front()) {
    const Appended& oldest = appends_.front();
    if (oldest.last > (bytes_ > options_.catchup_bytes ? applied : last)) break;
    last = std::max(last, oldest.last);
    bytes_ -= oldest.bytes;
  }
  return last;
}

void LogRetention::on_applied(const GuardedNode& node) {
  // The storage has only stable entries.
  const Index applied = std::min(node.applied(), node.raw().raft().log().unstable().offset() - 1);
  const bool too_large = bytes_ > options_.catchup_bytes;
  // A new member must get a snapshot: etcd could misapply entries that were admitted while only Holdfast was present.
  const bool is_whole = storage_.first_index() == Index(1);
  if (applied < compacted_at_ + (too_large || is_whole ? 1 : options_.compact_every)) return;
  if (applied > storage_.last_index()) return;  // a received snapshot is being saved
  if (applied <= options_.catchup_entries && !too_large && !is_whole) return;
  if (too_large) coverage_probe<"consensus.log_compacted_for_its_size">();
  compacted_at_ = applied;
  if (!storage_.create_snapshot(applied, &node.conf_state(), SharedBytes()).ok()) return;
  const Index compact_to = std::max(drop_appends(applied), Index(1));
  if (compact_to >= storage_.first_index()) (void)storage_.compact(compact_to);
}

}  // namespace holdfast::consensus
