// RollbackGuard detects from Raft messages that this member's disk, or the rest of its cluster, was rolled back
// (docs/decisions/0081, and rules 2, 8 and 9 of 0117). GuardedNode then drops the messages, and keeps the member out of
// elections. Pure, and not thread-safe.
//
// It adds these fields to messages, which etcd ignores:
//   snapshot, and append while probing     context: the lineage of the leader's log
//   vote request, except for a transfer    context: the lineage of the candidate's committed entries
//   heartbeat, vote request and response   reject_hint: the committed index that the receiver has acknowledged
//   heartbeat                              vote: each member in turn; index: what that member has acknowledged
//   vote request                           vote = to: the candidate is part of every quorum
//   pre-vote response                      vote = from: the sender has lost entries, and its log ends at `index`
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string_view>

#include "consensus/member_info.h"
#include "membership/lineage.h"
#include "raft/raft.h"

namespace holdfast::consensus {

inline bool is_vote_request(const raft::Message& message) {
  return message.type == raft::MessageType::vote || message.type == raft::MessageType::pre_vote;
}

using AppliedLineage = std::function<membership::Lineage()>;

class RollbackGuard {
 public:
  // `raft` must outlive this object. `lacks_entries` is the value that lacks_entries() had before the restart.
  RollbackGuard(const raft::Raft& raft, const raft::Config& config, bool lacks_entries, AppliedLineage applied);

  void tick();
  // Examines a well-formed message. Returns why raft must not process it, or an empty string.
  std::string_view check(const raft::Message& message);
  // Takes the place of check() if a sole voter hears from another leader or a candidate. Never returns an empty string.
  std::string_view reject_as_sole_voter(const raft::Message& message);
  // Tells a sole voter of a member that its log doesn't explain. `action` is for the server log.
  void on_stranger(MemberId id, std::string_view action);
  // Adds the fields above to an outgoing message.
  void annotate(raft::Message& message) const;
  // Returns a message that tells `peer` of Fence::lost_entries, so that it reports that too.
  raft::Message loss_notice(MemberId peer) const;

  membership::Lineage committed_lineage() const { return lineage_up_to(raft_.log().committed()); }
  Fence fence() const;
  // True while the member must not campaign.
  bool abstains() const { return lacks_entries() || is_short_of_claim() || fence() != Fence::none; }
  // True from a heartbeat that commits entries beyond the log's end until a later leader has sent them again. The caller
  // must persist it.
  bool lacks_entries() const { return log_state_ == LogState::incomplete || log_state_ == LogState::recovering; }
  // True if such a heartbeat has arrived since the process started.
  bool has_missed_entries() const { return has_missed_entries_; }
  // True if the leader, which can't send the lost entries again, has shown that it has a quorum without this member.
  bool needs_replacement() const;

 private:
  // Whether the log has all entries that the leader expects.
  enum class LogState : uint8_t { unknown, confirmed, incomplete, recovering };

  bool is_short_of_claim() const { return claim_.ticks_left > 0 && claim_.index > raft_.log().last_index(); }
  // The first leader has term 2, so only a restore creates a snapshot of term 1.
  bool is_just_restored() const { return raft_.term() == Term(1) && raft_.log().first_index() > Index(1); }
  bool is_in_every_quorum() const;
  membership::Lineage lineage_up_to(Index index) const;
  bool contradicts_lineage(const raft::Message& message) const;
  bool contradicts_log(raft::EntryId entry) const;
  std::string_view check_history(const raft::Message& message);
  std::string_view check_heartbeat(const raft::Message& heartbeat);
  void remember(MemberId member, Index acknowledged, Term term);
  Index acknowledged_by(MemberId member) const;

  const raft::Raft& raft_;
  const AppliedLineage applied_lineage_;  // may be empty
  raft::TextLogger& logger_;
  const int64_t election_ticks_;
  uint64_t ticks_ = 0;
  LogState log_state_;
  bool has_missed_entries_ = false;
  std::map<MemberId, Index> acknowledged_;  // committed, and known to have been on that member's disk

  // The last leader that lacked a committed entry.
  struct {
    MemberId id;  // 0: none
    Term term;
    int64_t silent_ticks = 0;
  } contradictor_;
  // Heartbeats in a row whose commit index is beyond the log's end.
  struct {
    Term term;
    uint64_t last_tick = 0;
    int64_t ticks = 0;  // in which one has arrived
  } impossible_;
  // What a peer says that this member has acknowledged.
  struct {
    Index index;
    int64_t ticks_left = 0;
  } claim_;
  // Strangers that have contacted this sole voter.
  struct {
    std::set<MemberId> senders;
    bool is_confirmed = false;                   // one of them was heard twice
    uint64_t last_heartbeat = 0;                 // a tick
    int64_t leader_ticks = 0, silent_ticks = 0;  // with a heartbeat, and since the last message
  } foreign_;
};

}  // namespace holdfast::consensus
