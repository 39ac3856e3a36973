// RebootGuard keeps a member whose machine has rebooted from electing a leader that lacks acknowledged writes. After a
// power failure, the member can't tell whether its disk has lost the end of its WAL (docs/decisions/0130). So it waits
// until every other voter has asked for its vote, and supports only a candidate with the most up-to-date log.
//
// A missing voter must not block elections, so the rule lapses ten election timeouts after the last new sender.
// It ends for good once a leader has confirmed the log. Pure, and not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "raft/raft.h"

namespace holdfast::consensus {

class RebootGuard {
 public:
  // `raft` must outlive this object. Without `has_unconfirmed_end` (see wal::Contents), it allows everything.
  RebootGuard(const raft::Raft& raft, const raft::Config& config, bool has_unconfirmed_end);

  void tick();
  // Examines a message that RollbackGuard has accepted. Returns false for a vote request, or a granted vote, that raft
  // must not process yet. The same applies to pre-votes.
  bool allows(const raft::Message& message);
  // True if the next process must wait too. False once the wait has begun, so that restarts can't prolong it.
  bool outlasts_restart() const { return is_active_ && senders_.empty(); }

 private:
  bool may_elect(raft::EntryId candidate_last) const;

  const raft::Raft& raft_;
  raft::TextLogger& logger_;
  const int64_t wait_ticks_;
  bool is_active_;
  int64_t ticks_left_ = 0;
  // The last entry of each member that has sent an election message, or nullopt if it has only responded. Senders that
  // aren't known to be voters share the ID 0.
  std::map<MemberId, std::optional<raft::EntryId>> senders_;
};

}  // namespace holdfast::consensus
