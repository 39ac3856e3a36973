// Leadership decides whether this member may answer for the cluster's leases (LEA-07). Thread-safe.
//
// A successor extends all leases by an election timeout. So a renewal is honoured if no successor was elected more than that
// time ago, which only a quorum can confirm. Waiting for the leader to step down isn't enough: it takes up to two timeouts, while
// a transfer or an early election takes no time.
#pragma once

#include <utility>

#include "base/errors.h"
#include "base/mutant.h"
#include "consensus/published_raft_state.h"
#include "consensus/request_path.h"

namespace holdfast::consensus {

class Leadership {
 public:
  // The other half of the timeout allows for clocks and settings that differ.
  Leadership(const PublishedRaftState& raft_state, LinearizableReader& reader, env::Duration election_timeout)
      : raft_state_(raft_state), reader_(reader), confirmed_for_(election_timeout / 2) {}

  bool is_leader() const { return raft_state_.is_leader(); }
  bool is_established() const { return raft_state_.is_established_leader(); }
  // True if confirm() would succeed at once.
  bool is_confirmed(env::Instant now) const {
    const bool is_recent =
        now - confirmed_for_ < raft_state_.confirmed_at() || mutant("lease.renewed_without_a_quorum");
    return (is_recent || raft_state_.has_applied_all_acknowledged()) && is_established();
  }

  // These call `done` on context.reply_on, possibly inside the call. It gets OK if this member is the leader,
  // leader_changed if it isn't, or another error of LinearizableReader.
  //
  // Accepts a recent confirmation, and doesn't wait for the entries of this leader's own term to be applied.
  void confirm(const CallContext& context, ReadDone done) const {
    if (is_confirmed(context.reply_on->now())) return done(absl::OkStatus());
    if (!is_established()) return catch_up(context, std::move(done));
    reader_.wait_for_quorum(context, if_still_leading(std::move(done)));
  }
  // Also waits until this member has applied all that was committed before the call.
  void catch_up(const CallContext& context, ReadDone done) const {
    if (reader_.can_read_now() || mutant("lease.denied_by_deposed_leader")) return done(still_leads());
    reader_.wait_read(context, if_still_leading(std::move(done)));
  }

 private:
  absl::Status still_leads() const { return is_established() ? absl::OkStatus() : error(EtcdError::leader_changed); }
  ReadDone if_still_leading(ReadDone done) const {
    return [this, done = std::move(done)](const absl::Status& status) mutable {
      done(status.ok() ? still_leads() : status);
    };
  }

  const PublishedRaftState& raft_state_;
  LinearizableReader& reader_;
  const env::Duration confirmed_for_;
};

}  // namespace holdfast::consensus
