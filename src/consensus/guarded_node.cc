#include "consensus/guarded_node.h"

#include <algorithm>
#include <utility>

#include "base/mutant.h"

namespace holdfast::consensus {

namespace {

// Membership changes are rare, and each member submits one at a time.
constexpr size_t kDelayedChangesMax = 64;

bool has_conf_change(const raft::Message& message) {
  return std::any_of(message.entries.begin(), message.entries.end(),
                     [](const raft::Entry& entry) { return entry.type != raft::EntryType::normal; });
}

// Delays vote requests until the candidate's own vote is on disk (Raft paper 5.2, 5.6): they become responses of the
// order to the log writer. etcd's members also send messages only after saving, unless they lead. With asynchronous
// storage writes, raft itself would send the requests at once and delay only its own vote. Then a candidate could be
// elected, forget the term in a crash, and be elected in the same term again, with other entries.
void ask_for_votes_when_saved(std::vector<raft::Message>& messages) {
  const auto order = std::find_if(messages.begin(), messages.end(),
                                  [](const raft::Message& m) { return m.to == raft::kLocalAppendThread; });
  if (order == messages.end()) return;
  const auto is_request = [](const raft::Message& m) { return m.type == raft::MessageType::vote; };
  for (raft::Message& message : messages)
    if (is_request(message)) order->responses.push_back(std::move(message));
  std::erase_if(messages, is_request);
}

}  // namespace

GuardedNode::GuardedNode(const raft::Config& config)
    : RawNode(config), conf_state_(config.storage->initial_state().conf_state) {}

void GuardedNode::step_from_peer(raft::Message message) {
  if (message.from == id()) return;  // raft would accept itself as its leader
  // Raft delays early read-index requests itself, except if there is only one voter. Its learners repeat them when they
  // have applied the first entry of its term.
  const bool only_voter = conf_state_.voters.size() <= 1 && conf_state_.voters_outgoing.empty();
  const bool too_early = only_voter && !knows_commit_index() && !mutant("server.only_voter_tells_learners_too_early");
  if (message.type == raft::MessageType::read_index && too_early) return;
  // The sender may have applied the previous change, and answered its client, before this member has.
  if (message.type == raft::MessageType::prop && has_conf_change(message) && !accepts_conf_change()) {
    if (delayed_changes_.size() < kDelayedChangesMax) delayed_changes_.push_back(std::move(message));
    return;
  }
  (void)step(std::move(message));
}

bool GuardedNode::read_index(SharedBytes context) {
  if (!knows_commit_index() && !mutant("server.only_voter_reads_too_early")) return false;
  RawNode::read_index(std::move(context));
  return true;
}

raft::Ready GuardedNode::ready() {
  raft::Ready ready = RawNode::ready();
  if (!mutant("server.asks_for_votes_before_saved")) ask_for_votes_when_saved(ready.messages);
  return ready;
}

bool GuardedNode::accepts_conf_change() const { return raft().pending_conf_index() <= applied(); }

void GuardedNode::propose_delayed_changes() {
  while (!delayed_changes_.empty() && accepts_conf_change()) {
    (void)step(std::move(delayed_changes_.front()));
    delayed_changes_.pop_front();
  }
}

void GuardedNode::apply_conf_change(const raft::ConfChange& change, Index entry) {
  conf_state_ = RawNode::apply_conf_change(change, entry);
}

bool GuardedNode::knows_commit_index() const {
  if (state() != raft::StateType::leader) return true;
  const auto committed_in = raft().log().term(committed());
  return committed_in.ok() && *committed_in == term();
}

bool GuardedNode::leads_alone() const {
  if (state() != raft::StateType::leader) return false;
  if (mutant("server.leader_reads_as_if_alone")) return true;
  return conf_state_.voters.size() == 1 && conf_state_.voters_outgoing.empty() && conf_state_.learners.empty() &&
         conf_state_.learners_next.empty();
}

bool GuardedNode::is_learner() const {
  const std::vector<MemberId>& learners = conf_state_.learners;
  return std::find(learners.begin(), learners.end(), id()) != learners.end();
}

void LogRetention::hold(bool held) {
  held_ = held;
  held_bytes_ = 0;
}

void LogRetention::on_appended(const raft::Entries& entries) {
  if (!held_) return;
  for (const raft::Entry& entry : entries) held_bytes_ += sizeof(raft::Entry) + entry.data.size();
}

void LogRetention::on_applied(const GuardedNode& node) {
  const Index applied = node.applied();
  if (held_ && held_bytes_ <= options_.held_bytes_max) return;
  if (applied - compacted_at_ < options_.compact_every) return;
  if (applied > storage_.last_index()) return;  // applied from memory before its append was acknowledged
  // Keep the whole log while it is short. A follower that needs it from the first entry then needs no snapshot.
  if (applied <= options_.catchup_entries) return;
  compacted_at_ = applied;
  if (!storage_.create_snapshot(applied, &node.conf_state(), SharedBytes()).ok()) return;
  if (std::exchange(held_bytes_, 0) > options_.held_bytes_max)
    log_.warn("compacting the log while a snapshot is being sent; its member may need another one",
              {{"local-member-id", node.id()}, {"held-bytes-max", options_.held_bytes_max}});
  const Index compact_to = Index(applied - options_.catchup_entries);
  if (compact_to >= storage_.first_index()) (void)storage_.compact(compact_to);
}

}  // namespace holdfast::consensus
