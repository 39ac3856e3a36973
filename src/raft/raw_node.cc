#include "raft/raw_node.h"

#include <iterator>

#include "raft/raftpb.h"

namespace holdfast::raft {

bool must_sync(const HardState& now, const HardState& previous, size_t entries) {
  return entries != 0 || now.vote != previous.vote || now.term != previous.term;
}

RawNode::RawNode(const Config& config)
    : raft_(config),
      async_(config.async_storage_writes),
      apply_unstable_(config.apply_unstable_entries),
      previous_soft_state_(raft_.soft_state()),
      previous_hard_state_(raft_.hard_state()) {}

StepResult RawNode::campaign() {
  Message message;
  message.type = MessageType::hup;
  return raft_.step(std::move(message));
}

StepResult RawNode::propose(SharedBytes data) { return propose(Entries{Entry{.data = std::move(data)}}); }

StepResult RawNode::propose(Entries entries) {
  CHECK(!entries.empty(), "empty proposal");
  Message message;
  message.type = MessageType::prop;
  message.from = raft_.id();
  message.entries = std::move(entries);
  return raft_.step(std::move(message));
}

StepResult RawNode::propose_conf_change(const ConfChange& change) {
  return propose(Entries{conf_change_entry(change)});
}

StepResult RawNode::propose_conf_change(const ConfChangeV2& change) {
  return propose(Entries{conf_change_entry(change)});
}

StepResult RawNode::step(Message message) {
  const bool from_storage = is_local_target(message.from);
  if (is_local_message(message.type) && !from_storage) return StepResult::local_message;
  if (is_response_message(message.type) && !from_storage && !raft_.tracker().progress.contains(message.from)) {
    return StepResult::peer_not_found;
  }
  return raft_.step(std::move(message));
}

void RawNode::read_index(SharedBytes context) {
  Message message;
  message.type = MessageType::read_index;
  message.entries = {Entry{.data = std::move(context)}};
  (void)raft_.step(std::move(message));
}

void RawNode::transfer_leader(MemberId to) {
  Message message;
  message.type = MessageType::transfer_leader;
  message.from = to;
  (void)raft_.step(std::move(message));
}

StepResult RawNode::forget_leader() {
  Message message;
  message.type = MessageType::forget_leader;
  return raft_.step(std::move(message));
}

void RawNode::report_unreachable(MemberId id) {
  Message message;
  message.type = MessageType::unreachable;
  message.from = id;
  (void)raft_.step(std::move(message));
}

void RawNode::report_snapshot(MemberId id, SnapshotStatus status) {
  Message message;
  message.type = MessageType::snap_status;
  message.from = id;
  message.reject = status == SnapshotStatus::failed;
  (void)raft_.step(std::move(message));
}

AllowUnstable RawNode::apply_unstable() const {
  return AllowUnstable{!async_ || (apply_unstable_ && last_conf_change_ < raft_.log().unstable().offset())};
}

bool RawNode::has_ready() const {
  const Log& log = raft_.log();
  const Raft::Outbox& outbox = raft_.outbox();
  if (!outbox.now.empty() || !outbox.after_append.empty() || !outbox.read_states.empty()) return true;
  if (raft_.soft_state() != previous_soft_state_) return true;
  const HardState hard_state = raft_.hard_state();
  if (!hard_state.empty() && hard_state != previous_hard_state_) return true;
  return log.next_unstable_snapshot() != nullptr || log.has_next_unstable() || log.has_next_committed(apply_unstable());
}

Ready RawNode::ready() {
  Log& log = raft_.log();
  Raft::Outbox& outbox = raft_.outbox();
  Ready ready;
  ready.entries = log.next_unstable();
  for (const Entry& entry : ready.entries)
    if (entry.type != EntryType::normal) last_conf_change_ = entry.index;
  ready.committed_entries = log.next_committed(apply_unstable());
  ready.messages = std::move(outbox.now);
  ready.read_states = std::move(outbox.read_states);
  if (raft_.soft_state() != previous_soft_state_) ready.soft_state = raft_.soft_state();
  const HardState hard_state = raft_.hard_state();
  if (hard_state != previous_hard_state_) ready.hard_state = hard_state;
  ready.snapshot = log.next_unstable_snapshot();
  ready.must_sync = must_sync(hard_state, previous_hard_state_, ready.entries.size());
  if (async_) {
    add_storage_messages(ready);
  } else {
    split_messages_after_append(ready);
  }
  outbox.now.clear();
  outbox.after_append.clear();
  outbox.read_states.clear();
  accept(ready);
  return ready;
}

bool RawNode::needs_append(const Ready& ready) const {
  return !ready.entries.empty() || ready.hard_state || ready.snapshot || !raft_.outbox().after_append.empty();
}

// Also true for a Ready without entries: an earlier response may have been ignored because of a new term, and then a
// later one must report those entries as stable.
bool RawNode::needs_append_response(const Ready& ready) const { return raft_.log().has_unstable() || ready.snapshot; }

// Creates the response to a write. It contains the current term: if the term changes before the write is done, later
// writes may replace the same entries, and the response is ignored. Index and term are those of the last log entry,
// because all writes so far together contain the log up to there.
Message RawNode::append_response(const Ready& ready) const {
  Message message;
  message.type = MessageType::storage_append_resp;
  message.to = raft_.id();
  message.from = kLocalAppendThread;
  message.term = raft_.term();
  if (raft_.log().has_unstable()) {
    const EntryId last = raft_.log().last_id();
    message.index = last.index;
    message.log_term = last.term;
  }
  message.snapshot = ready.snapshot;
  return message;
}

namespace {

Message apply_response(MemberId id, const Entries& entries) {
  Message message;
  message.type = MessageType::storage_apply_resp;
  message.to = id;
  message.from = kLocalApplyThread;
  message.entries = entries;
  return message;
}

}  // namespace

void RawNode::add_storage_messages(Ready& ready) {
  if (needs_append(ready)) {
    Message append;
    append.type = MessageType::storage_append;
    append.to = kLocalAppendThread;
    append.from = raft_.id();
    append.entries = ready.entries;
    if (ready.hard_state) {
      append.term = ready.hard_state->term;
      append.vote = ready.hard_state->vote;
      append.commit = ready.hard_state->commit;
    }
    append.snapshot = ready.snapshot;
    append.responses = std::move(raft_.outbox().after_append);
    // This response must be the last one. The leader's own acknowledgement, before it, looks up the entries' terms
    // while they are still unstable.
    if (needs_append_response(ready)) append.responses.push_back(append_response(ready));
    ready.messages.push_back(std::move(append));
  }
  if (!ready.committed_entries.empty()) {
    Message apply;
    apply.type = MessageType::storage_apply;
    apply.to = kLocalApplyThread;
    apply.from = raft_.id();
    apply.entries = ready.committed_entries;
    apply.responses.push_back(apply_response(raft_.id(), ready.committed_entries));
    ready.messages.push_back(std::move(apply));
  }
}

// The caller sends a Ready's messages after storing it, so messages that must wait for the write can be among them.
// advance() steps those that are addressed to this node.
void RawNode::split_messages_after_append(Ready& ready) {
  CHECK(steps_on_advance_.empty(), "two accepted Ready structs without call to Advance");
  for (Message& message : raft_.outbox().after_append) {
    auto& where = message.to == raft_.id() ? steps_on_advance_ : ready.messages;
    where.push_back(std::move(message));
  }
  if (needs_append_response(ready)) steps_on_advance_.push_back(append_response(ready));
  if (!ready.committed_entries.empty())
    steps_on_advance_.push_back(apply_response(raft_.id(), ready.committed_entries));
}

void RawNode::accept(const Ready& ready) {
  if (ready.soft_state) previous_soft_state_ = *ready.soft_state;
  if (ready.hard_state) previous_hard_state_ = *ready.hard_state;
  Log& log = raft_.log();
  log.accept_unstable();
  if (!ready.committed_entries.empty()) {
    log.accept_applying(ready.committed_entries.back().index, encoded_size(ready.committed_entries), apply_unstable());
  }
}

void RawNode::advance() {
  CHECK(!async_, "Advance must not be called when using AsyncStorageWrites");
  std::vector<Message> steps;
  steps.swap(steps_on_advance_);
  for (Message& message : steps) (void)raft_.step(std::move(message));
}

BasicStatus RawNode::basic_status() const {
  return {.id = raft_.id(),
          .hard_state = raft_.hard_state(),
          .soft_state = raft_.soft_state(),
          .applied = raft_.log().applied(),
          .lead_transferee = raft_.lead_transferee()};
}

Status RawNode::status() const {
  Status status{basic_status(), raft_.tracker().config, {}};
  if (raft_.state() == StateType::leader) status.progress = raft_.tracker().progress;
  return status;
}

void RawNode::visit_progress(absl::FunctionRef<void(MemberId, const Progress&)> visit) const {
  for (const auto& [id, progress] : raft_.tracker().progress) visit(id, progress);
}

}  // namespace holdfast::raft
