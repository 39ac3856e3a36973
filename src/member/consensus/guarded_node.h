// GuardedNode wraps raft::RawNode and adds the safety checks and optimizations that a server needs beyond etcd's raft
// library:
//  - It drops messages that no correct member sends. Raft would abort the process on them.
//  - After a rollback of disks, it takes no part in elections, and follows no other history (RollbackGuard).
//  - While its disk hangs, it drops all messages, so that clients and the other members see that it has failed.
//  - A leader confirms no read index before it has committed an entry of its term, even if it is the only voter.
//  - Nor does a removed leader that leaves one voter behind. Raft would mistake itself for that voter.
//  - A candidate requests votes only when its own vote is on disk.
//  - A vote request carries the commit index, which etcd ignores. So voters agree on a removal even without a leader.
//  - A forwarded conf change waits until the previous one is applied.
//  - A learner forgets a leader that has been silent for an election timeout.
//  - A new commit index is piggybacked on the next append if that is ready too, and gets no response of its own.
// LogRetention decides how many applied entries stay in memory. Both classes are pure and not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "consensus/rollback_guard.h"
#include "raft/raw_node.h"
#include "raft/storage.h"

namespace holdfast::consensus {

class GuardedNode : private raft::RawNode {
 public:
  // `config.async_storage_writes` must be set. For the other arguments, see RollbackGuard.
  explicit GuardedNode(const raft::Config& config, bool lacks_entries = false, AppliedLineage applied = {});
  GuardedNode(const GuardedNode&) = delete;
  GuardedNode& operator=(const GuardedNode&) = delete;

  using RawNode::applied, RawNode::committed, RawNode::has_leader, RawNode::id, RawNode::state, RawNode::term;
  using RawNode::propose;
  using RawNode::report_snapshot, RawNode::report_unreachable, RawNode::transfer_leader;
  const RawNode& raw() const { return *this; }

  void tick();
  void campaign();
  void step_from_peer(raft::Message message);
  // Processes a response of the log writer or of the apply thread.
  void step_from_storage(raft::Message response);
  // Requests a read index. Returns false and does nothing if this member leads but can't confirm reads: it has been
  // removed and leaves one voter, or hasn't committed an entry of its term yet. Retry after the first commit of a term.
  bool read_index(SharedBytes context);
  bool has_ready() const { return notified_peer_ || RawNode::has_ready(); }
  raft::Ready ready();

  // False while a conf change isn't applied. Raft would drop another one, and its client would wait in vain.
  bool accepts_conf_change() const;
  // Proposes the forwarded conf changes that had to wait, as many as raft now accepts.
  void propose_delayed_changes();
  void apply_conf_change(const raft::ConfChange& change, Index entry);
  // Must be called when a received snapshot is on disk.
  void on_snapshot_saved(const raft::SnapshotMetadata& snapshot) { conf_state_ = snapshot.conf_state; }
  // The configuration at the applied index.
  const raft::ConfState& conf_state() const { return conf_state_; }

  // False if this member leads but hasn't committed an entry of its term. Its commit index may then be older than
  // writes that clients have seen (Raft paper 6.4).
  bool knows_commit_index() const;
  // True if this member leads and the cluster has no other member, not even a learner.
  bool leads_alone() const;
  // If this member is the only voter, and no entry that it hasn't applied adds another one, returns the learners that
  // those entries add.
  std::optional<std::set<MemberId>> pending_learners_of_sole_voter() const;
  // Sets what jobs::HistoryCheck has found. It applies while this member is the only voter.
  enum class SoleVoterCheck : uint8_t { unchecked, may_lead, contradicted };
  void set_sole_voter_check(SoleVoterCheck result);
  bool is_learner() const;
  const RollbackGuard& rollback_guard() const { return rollback_; }
  Fence fence() const;
  // Makes the member drop all messages, for a reason that a background job has found. Fence::none ends that,
  // except for Fence::other_history, which lasts until a restart.
  void impose_fence(Fence fence);
  void report_unknown_peer(MemberId id, bool leads);  // see PeerListener
  // A peer in `peer_term` knows that `entry` is committed. A member that has the entry but no leader commits it too,
  // adopts that term if it is higher, and returns true.
  bool report_committed(raft::EntryId entry, Term peer_term);

 private:
  bool is_only_voter() const;
  bool may_campaign() const {
    return imposed_fence_ == Fence::none && !rollback_.abstains() &&
           !(is_only_voter() && sole_voter_check_ != SoleVoterCheck::may_lead);
  }
  bool is_only_voter_another() const;
  std::string_view rejection_reason(const raft::Message& message) const;
  void learn_commit_from(const raft::Message& request);
  void commit_superseded_changes();
  void step_down_if_fenced();
  bool admit(const raft::Message& message);
  void drop_repeated_acknowledgements(std::vector<raft::Message>& responses);

  raft::TextLogger& logger_;
  const int64_t unsaved_ticks_max_;
  const int64_t silent_ticks_max_;
  int64_t unsaved_ticks_ = 0;  // for which first_unsaved_ has waited for the disk
  Index first_unsaved_;
  RollbackGuard rollback_;
  Fence imposed_fence_ = Fence::none;
  SoleVoterCheck sole_voter_check_ = SoleVoterCheck::may_lead;
  int64_t idle_ticks_ = 0;  // that raft has missed since the leader's last message
  MemberId notified_peer_;  // gets RollbackGuard::loss_notice() with the next Ready
  MemberId last_removed_;   // its last heartbeats may still be queued
  int quiet_ticks_ = 0;     // until a dropped message is logged again
  raft::ConfState conf_state_;
  std::deque<raft::Message> delayed_changes_;
  std::pair<Term, Index> acknowledged_;  // the last acknowledgement sent to a leader
  bool owes_acknowledgement_ = false;    // since the last Ready, an append has done more than advance the commit index
};

inline size_t memory_bytes(const raft::Entries& entries) {
  return entries.size() * sizeof(raft::Entry) + raft::payload_size(entries);
}

// LogRetention compacts raft's log in memory, and keeps the entries that slow followers need; LogCatchUp serves slower
// ones. Use it on the raft executor.
class LogRetention {
 public:
  struct Options {
    Index catchup_entries;                // kept behind the applied index for slow followers
    uint64_t compact_every;               // applied entries between two compactions
    uint64_t catchup_bytes = UINT64_MAX;  // fewer entries are kept if their total size exceeds this
  };
  LogRetention(raft::MemoryStorage& storage, Options options) : storage_(storage), options_(options) {}

  // Must be called with the entries that were added to `storage`, to track their size.
  void on_appended(const raft::Entries& entries);
  // Compacts the log if that is due.
  void on_applied(const GuardedNode& node);

 private:
  struct Appended {
    Index last;
    uint64_t bytes;
  };
  Index drop_appends(Index applied);

  raft::MemoryStorage& storage_;
  const Options options_;
  std::deque<Appended> appends_;  // those that are still in the log
  uint64_t bytes_ = 0;            // of appends_
  Index compacted_at_;            // applied index at the last compaction
};

}  // namespace holdfast::consensus
