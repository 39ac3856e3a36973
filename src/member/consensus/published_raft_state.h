// PublishedRaftState holds the Raft term, leader, commit index and applied index in atomics, so that any thread can
// read them. Each value was correct at some recent moment, but two values may be from different moments.
#pragma once

#include <atomic>

#include "base/types.h"
#include "consensus/member_info.h"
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
  // Called by RequestTimeouts, on the raft executor.
  void set_cut_off(bool cut_off) { is_cut_off_.store(cut_off, std::memory_order_relaxed); }
  // Called by ReadIndex, on the raft executor.
  void set_confirmed_at(env::Instant at) { confirmed_at_.store(at.nanoseconds, std::memory_order_release); }
  // Called by ApplyOwner, when it has applied the first entry of a term, and its listeners have seen that.
  void set_begun_term(Term term) { begun_term_.store(term.value, std::memory_order_release); }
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
  // When the last read index that a quorum has confirmed was requested. No later term than this member's had a leader then.
  env::Instant confirmed_at() const { return {confirmed_at_.load(std::memory_order_acquire)}; }
  // True if this member is the leader, and has applied the entries of all earlier leaders.
  bool is_established_leader() const {
    return is_leader() && Term(begun_term_.load(std::memory_order_acquire)) == term();
  }
  Term term() const { return Term(term_.load(std::memory_order_relaxed)); }
  MemberId lead() const { return MemberId(lead_.load(std::memory_order_acquire)); }
  raft::StateType state() const { return state_.load(std::memory_order_acquire); }
  bool is_leader() const { return state() == raft::StateType::leader; }
  Index committed() const { return Index(committed_.load(std::memory_order_acquire)); }
  Index applied() const { return Index(applied_.load(std::memory_order_acquire)); }
  // True while this member doesn't vote, because its log has lost entries that it had acknowledged (RollbackGuard).
  bool lacks_entries() const { return lacks_entries_.load(std::memory_order_relaxed); }
  Fence fence() const { return fence_.load(std::memory_order_relaxed); }
  // See MemberInfo.
  bool is_cut_off() const { return is_cut_off_.load(std::memory_order_relaxed); }
  bool is_learner() const { return is_learner_.load(std::memory_order_relaxed); }
  bool installs_snapshot() const { return installs_snapshot_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> term_{0};
  std::atomic<uint64_t> lead_{0};
  std::atomic<raft::StateType> state_{raft::StateType::follower};
  std::atomic<uint64_t> committed_{0};
  std::atomic<uint64_t> alone_since_{0};
  std::atomic<bool> is_learner_{false};
  std::atomic<bool> is_cut_off_{false};
  std::atomic<bool> lacks_entries_{false};
  std::atomic<bool> installs_snapshot_{false};
  std::atomic<Fence> fence_{Fence::none};
  std::atomic<int64_t> confirmed_at_{INT64_MIN};
  std::atomic<uint64_t> begun_term_{0};
  alignas(64) std::atomic<uint64_t> applied_{0};  // in another cache line, because another thread writes it
};

}  // namespace holdfast::consensus
