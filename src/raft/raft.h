// The raft algorithm of one member, as a state machine: it takes messages and ticks, and produces messages to send and
// log entries to store. It does no I/O and has no clock or thread. Use it through RawNode (raw_node.h), which packs its
// output into Readys.
//
// Raft paper sections 5 to 7, thesis chapters 3, 4, 6 and 9. Messages and log lines are the same as those of
// etcd-io/raft v3.7.0 (RAL-01..17).
//
// State: raft_log.h (the log), tracker.h (configuration and progress), read_only.h (unconfirmed reads),
// LeaderState below (what only a leader has).
// Code: raft.cc (steps common to all roles, new configurations), election.cc, leader.cc, follower.cc, read_only.cc.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "base/types.h"
#include "raft/confchange.h"
#include "raft/raft_config.h"
#include "raft/raft_log.h"
#include "raft/raftpb.h"
#include "raft/read_only.h"
#include "raft/ready.h"
#include "raft/tracker.h"

namespace holdfast::raft {

// Result of a step: `ok`, or the reason why the message was rejected.
enum class [[nodiscard]] StepResult : uint8_t {
  ok,
  proposal_dropped,  // fail the proposal at once: no leader, leadership transfer, too much uncommitted data ...
  local_message,     // another member sent a message type that is only allowed locally
  peer_not_found,    // a response came from a member outside the configuration
};
// Returns etcd's text: "raft proposal dropped", ...
std::string_view text(StepResult result);

// Maximum number of reads that a new leader queues until its first commit. It drops further ones, and readers must
// retry.
inline constexpr size_t kMaxPendingReads = 1 << 16;

// State that only a leader has. It exists while the node leads.
struct LeaderState {
  int heartbeat_elapsed = 0;
  MemberId transferee;  // target of the leadership transfer in progress (thesis 3.10)
  // At least the index of the last conf change in the log. The next change may only be proposed once this index is
  // applied.
  Index pending_conf_index;
  // Estimated payload bytes of entries that are appended and not yet applied. May be too low.
  uint64_t uncommitted_size = 0;
  ReadOnly read_only;
};

class Raft {
 public:
  explicit Raft(const Config& config);

  // Processes a message from another member, from the node's own storage threads, or from the node itself.
  StepResult step(Message message);
  void tick();
  // Switches to the configuration that results from `change`, the committed entry at index `at`, and returns it.
  // Ignores a change that a restored snapshot already contains. An invalid change terminates the process.
  ConfState apply_conf_change(const ConfChangeV2& change, Index at);

  MemberId id() const { return id_; }
  Term term() const { return term_; }
  MemberId vote() const { return vote_; }
  MemberId lead() const { return lead_; }
  StateType state() const { return state_; }
  bool is_learner() const { return is_learner_; }
  const Log& log() const { return log_; }
  Log& log() {
    ++changes_;
    return log_;
  }
  const ProgressTracker& tracker() const { return tracker_; }
  // Index of the entry or snapshot that brought the current configuration; 0 if it hasn't changed since the start.
  Index configured_at() const { return configured_at_; }
  // Index of the last snapshot restored from a leader. Its configuration contains all changes up to that index.
  Index configured_by_snapshot() const { return configured_by_snapshot_; }
  HardState hard_state() const { return {term_, vote_, log_.committed()}; }
  SoftState soft_state() const { return {lead_, state_}; }
  MemberId lead_transferee() const { return leader_ ? leader_->transferee : kNone; }
  Index pending_conf_index() const { return leader_ ? leader_->pending_conf_index : Index(0); }
  uint64_t uncommitted_size() const { return leader_ ? leader_->uncommitted_size : 0; }
  int64_t election_elapsed() const { return election_elapsed_; }
  int randomized_election_timeout() const { return randomized_election_timeout_; }
  TextLogger& logger() const { return logger_; }
  // A counter that grows with each call that may change the values above. If it is unchanged, so are they.
  uint64_t changes() const { return changes_; }

  // Sets the election timeout in ticks, until the next change of role. For tests.
  void set_randomized_election_timeout(int ticks) { randomized_election_timeout_ = ticks; }
  void become_follower(Term term, MemberId lead);

  // Output for the next Ready. Messages in `now` may be sent at once. Those in `after_append` may only be sent when
  // everything that is unstable now is durable, because votes and acknowledgements promise that (Raft thesis 3.8). They
  // may be addressed to this node itself.
  struct Outbox {
    std::vector<Message> now;
    std::vector<Message> after_append;
    std::vector<ReadState> read_states;
  };
  Outbox& outbox() { return outbox_; }
  const Outbox& outbox() const { return outbox_; }

 private:
  enum class Campaign : uint8_t { pre_election, election, transfer };
  enum class SendEmpty : bool { no, yes };

  // raft.cc
  StepResult dispatch(Message& message);
  bool step_higher_term(const Message& message);
  void step_lower_term(const Message& message);
  bool in_lease() const;
  void handle_storage_append_resp(const Message& message);
  void handle_storage_apply_resp(const Message& message);
  void send(Message message);
  void reset(Term term);
  void load_state(const HardState& state);
  void applied_to(Index index, uint64_t size);
  void applied_snapshot(const Snapshot& snapshot);
  void tick_election();
  void tick_heartbeat();
  void step_self(MessageType type);

  // election.cc
  bool promotable() const;
  bool has_unapplied_conf_changes() const;
  void become_candidate();
  void become_pre_candidate();
  void become_leader();
  void hup(Campaign campaign);
  void campaign(Campaign campaign);
  void handle_vote_request(const Message& message);
  void handle_vote_response(const Message& message);
  void reset_randomized_election_timeout();
  StepResult step_candidate(Message& message);

  // leader.cc
  StepResult step_leader(Message& message);
  StepResult handle_proposal(Message& message);
  bool admit_conf_changes(Message& message);
  std::string conf_change_refusal(const ConfChangeV2& change) const;
  void handle_append_response(const Message& message, Progress& progress);
  void handle_append_rejection(const Message& message, Progress& progress);
  void handle_append_progress(const Message& message, Progress& progress);
  void handle_heartbeat_response(const Message& message, Progress& progress);
  void handle_snapshot_status(const Message& message, Progress& progress);
  void handle_unreachable(const Message& message, Progress& progress);
  void handle_transfer_leader(const Message& message, Progress& progress);
  void check_quorum_active();
  bool append_entries(const Entries& entries);
  bool maybe_commit();
  void broadcast_append();
  void broadcast_heartbeat();
  bool maybe_send_append(MemberId to, Progress& progress, SendEmpty send_empty);
  bool maybe_send_snapshot(MemberId to, Progress& progress);
  void send_timeout_now(MemberId to);
  bool increase_uncommitted_size(uint64_t payload);

  // read_only.cc
  bool committed_in_current_term() const;
  void handle_read_index(Message message);
  void start_read(Message message);
  void release_pending_reads();
  void respond_to_read(const Message& request, Index index);

  // follower.cc
  StepResult step_follower(Message& message);
  StepResult forward_proposal(Message& message);
  void forward(Message& message);
  void handle_append(const Message& message);
  void handle_heartbeat(const Message& message);
  void handle_snapshot(const Message& message);
  bool restore(const std::shared_ptr<const Snapshot>& snapshot);
  void forget_leader();

  // raft.cc
  ConfState switch_to(Configuration configuration);
  void adopt(const ConfState& state);

  uint64_t changes_ = 0;

  // Constant after construction.
  const MemberId id_;
  const Config config_;
  TextLogger& logger_;

  // Persistent state, with log_.committed(): see hard_state().
  Term term_;
  MemberId vote_;
  Log log_;

  // Volatile state of every role.
  StateType state_ = StateType::follower;
  MemberId lead_;
  bool is_learner_ = false;
  ProgressTracker tracker_;
  // Index of the last restored snapshot. Its configuration contains all changes up to here.
  Index configured_by_snapshot_;
  Index configured_at_;
  int64_t election_elapsed_ = 0;  // a learner counts for as long as it has no leader
  int randomized_election_timeout_ = 0;
  Random random_;

  std::optional<LeaderState> leader_;
  // Reads that arrived before this leader's first commit. They are kept when the node loses leadership, as in etcd.
  std::vector<Message> pending_reads_;
  Outbox outbox_;
};

}  // namespace holdfast::raft
