// PublishedRaftState holds the Raft term, leader, commit index and applied index in atomics, so that any thread can
// read them. Each value was correct at some recent moment, but two values may be from different moments.
//
// Leadership checks that this member is still the leader; after a pause, it confirms this with a quorum.
#pragma once

#include <atomic>
#include <string>
#include <utility>

#include "base/errors.h"
#include "base/log.h"
#include "base/types.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/clock.h"
#include "raft/ready.h"

namespace holdfast::consensus {

// A leader without peers ticks only once in this many heartbeat intervals.
inline constexpr int kSingleMemberTickIntervals = 5;

class PublishedRaftState {
 public:
  // Called by RaftOwner, on the raft executor.
  void set_term(Term term) { term_.store(term.value, std::memory_order_relaxed); }
  void set_lead(MemberId lead) { lead_.store(lead.value, std::memory_order_release); }
  void set_state(raft::StateType state) { state_.store(state, std::memory_order_release); }
  void set_committed(Index index) { committed_.store(index.value, std::memory_order_release); }
  // The commit index since which this member has led a cluster without other members; Index(0) if it doesn't.
  void set_alone_since(Index committed) { alone_since_.store(committed.value, std::memory_order_release); }
  void set_is_learner(bool learner) { is_learner_.store(learner, std::memory_order_relaxed); }
  void set_lacks_entries(bool lacks) { lacks_entries_.store(lacks, std::memory_order_relaxed); }
  void set_fence(Fence fence) { fence_.store(fence, std::memory_order_relaxed); }
  void set_ticked(env::Instant at) { ticked_.store(at.nanoseconds, std::memory_order_relaxed); }
  // Called by ApplyOwner, after everything up to `index` has become readable.
  void set_applied(Index index) { applied_.store(index.value, std::memory_order_release); }
  void set_installs_snapshot(bool installs) { installs_snapshot_.store(installs, std::memory_order_relaxed); }

  // True if this member has applied every write that was acknowledged by any member. A member that leads and is alone
  // applies each write before it acknowledges it. So it can serve linearizable reads at once, as soon as it has applied
  // what was committed before it was alone.
  bool has_applied_all_acknowledged() const {
    const uint64_t since = alone_since_.load(std::memory_order_acquire);
    return since != 0 && applied_.load(std::memory_order_acquire) >= since;
  }
  // Returns the time of raft's last tick. After a leader was paused, the value stays unchanged for two election
  // timeouts, so that Leadership::ensure() keeps checking with a quorum.
  env::Instant ticked() const { return {ticked_.load(std::memory_order_relaxed)}; }
  Term term() const { return Term(term_.load(std::memory_order_relaxed)); }
  MemberId lead() const { return MemberId(lead_.load(std::memory_order_acquire)); }
  raft::StateType state() const { return state_.load(std::memory_order_acquire); }
  bool is_leader() const { return state() == raft::StateType::leader; }
  Index committed() const { return Index(committed_.load(std::memory_order_acquire)); }
  Index applied() const { return Index(applied_.load(std::memory_order_acquire)); }
  // True while this member doesn't vote, because its log has lost entries that it had acknowledged (RollbackGuard).
  bool lacks_entries() const { return lacks_entries_.load(std::memory_order_relaxed); }
  Fence fence() const { return fence_.load(std::memory_order_relaxed); }
  bool is_learner() const { return is_learner_.load(std::memory_order_relaxed); }
  bool installs_snapshot() const { return installs_snapshot_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> term_{0};
  std::atomic<uint64_t> lead_{0};
  std::atomic<raft::StateType> state_{raft::StateType::follower};
  std::atomic<uint64_t> committed_{0};
  std::atomic<uint64_t> alone_since_{0};
  std::atomic<bool> is_learner_{false};
  std::atomic<bool> lacks_entries_{false};
  std::atomic<bool> installs_snapshot_{false};
  std::atomic<Fence> fence_{Fence::none};
  std::atomic<int64_t> ticked_{0};
  alignas(64) std::atomic<uint64_t> applied_{0};  // in another cache line, because another thread writes it
};

// Checks that this member is still the leader (etcd ensureLeadership; LEA-07). While raft's ticks run on time, no check
// is needed: a leader that loses its quorum steps down (check_quorum). After a pause, caused by a slow disk or by the
// system, another member may have become leader unnoticed. Then a read index request confirms leadership with a quorum.
// Thread-safe.
class Leadership {
 public:
  Leadership(const PublishedRaftState& raft_state, LinearizableReader& reader, Logger& log, MemberId self,
             env::Duration heartbeat_interval)
      : raft_state_(raft_state), reader_(reader), log_(log), self_(self), heartbeat_(heartbeat_interval) {}

  bool is_leader() const { return raft_state_.is_leader(); }
  static constexpr int kLateTicks = 3;
  // True if leadership needs no confirmation: raft has ticked within the last kLateTicks heartbeat intervals, or this
  // member leads a single-member cluster and is up to date.
  bool ticks_on_time(env::Instant now) const {
    return raft_state_.has_applied_all_acknowledged() || now - raft_state_.ticked() <= kLateTicks * heartbeat_;
  }
  // Calls `done` on `reply_on`, with true if this member is still the leader. Doesn't check is_leader(): while the
  // ticks run on time, it calls `done(true)` at once, inside the call.
  template <class Done>
  void ensure(env::Executor& reply_on, Done done, const limits::Requester& client = limits::kOwnRequest) const {
    if (ticks_on_time(reply_on.now())) return done(true);
    reader_.wait_read(
        {.reply_on = &reply_on, .client = &client}, [this, done = std::move(done)](const absl::Status& status) mutable {
          const bool leads = status.ok() && raft_state_.lead() == self_;
          if (!leads)
            log_.warn("Failed to check current member's leadership",
                      {{"error", status.ok() ? std::string("it isn't the leader") : std::string(message(status))}});
          done(leads);
        });
  }

 private:
  const PublishedRaftState& raft_state_;
  LinearizableReader& reader_;
  Logger& log_;
  const MemberId self_;
  const env::Duration heartbeat_;
};

}  // namespace holdfast::consensus
