// Checks raft's safety rules, for tests and simulation: Invariants for one node after each step, ClusterInvariants for
// all members together, and ConfigurationHistory for their configurations.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>

#include "absl/status/status.h"
#include "base/types.h"
#include "raft/raft.h"

namespace holdfast::raft {

// Checks that all members of a cluster go through the same configurations, for tests and simulation.
//
// After the same log entry every member must have the same configuration, and each change must take effect once, in the
// order of the log (Raft thesis chapter 4). It complements ClusterInvariants. A check costs one comparison per step,
// and more only when a configuration has changed.
class ConfigurationHistory {
 public:
  // `bootstrap_index`: index of the last entry that adds an initial member. Configurations up to it are not compared:
  // initial members know each other before they apply these entries, while other members learn of them one by one.
  explicit ConfigurationHistory(Index bootstrap_index) : bootstrap_index_(bootstrap_index) {}

  // Call it after each step of a member. Returns an error if a rule is broken.
  absl::Status check(const Raft& raft);
  // Call it when a member restarts with a configuration that contains all entries up to `durable`.
  void restarted(MemberId id, Index durable) { members_[id] = {.seen = {}, .holds = durable}; }

 private:
  struct Member {
    Index seen;   // raft.configured_at() at the last check
    Index holds;  // its configuration contains all changes up to here
  };
  const Index bootstrap_index_;
  std::map<MemberId, Member> members_;
  std::map<Index, ConfState> after_;
};

// Checks one member, including across restarts. A violation gives an Internal error that names the broken rule. A check
// costs a few comparisons and log look-ups, and changes nothing.
//
// State rules: the log's positions are in order and inside the log; terms don't decrease along the log and don't exceed
// the node's term; each follower's progress fits the configuration, the log and its own state; the known leader fits
// the node's role.
// Transition rules: the term never decreases; at most one vote per term; the commit and applied indices never decrease,
// and committed entries don't change; a leader only appends (Raft figure 3: Leader Append-Only); it only commits when
// an entry of its own term has a quorum (5.4.2); at most one leader per term.
class Invariants {
 public:
  absl::Status check(const Raft& raft);

  // Call it after a restart of the member's process. Durable state must not have gone back; the commit and applied
  // indices may have.
  void restarted();

 private:
  struct Seen {
    Term term;
    MemberId vote;
    MemberId lead;  // known in this term; kept when the node forgets the leader
    StateType state = StateType::follower;
    EntryId last;
    EntryId committed;
    Index applied;
  };

  // Ends of the log, looked up once for several rules.
  struct Ends {
    EntryId last;
    EntryId committed;
  };

  static Ends ends_of(const Log& log);
  static absl::Status check_log(const Raft& raft, const Ends& ends);
  absl::Status check_changes(const Raft& raft, const Ends& ends) const;
  void remember(const Raft& raft, const Ends& ends);

  bool has_seen_ = false;
  Seen seen_;
};

// Checks all members of a cluster together: Election Safety, Leader Completeness and State Machine Safety (Raft figure
// 3). A member that leads a term, forgets this in a crash and is elected in the same term again counts as two leaders:
// its new proposals would get the indices and the term of its earlier ones.
class ClusterInvariants {
 public:
  // Call it after each step of a member. The cost grows with the entries that the member has committed since the last
  // call.
  absl::Status check(const Raft& raft);

  // Checks Log Matching for two members: if both logs have an entry with the same index and term, all entries before it
  // must be equal. Reads both logs.
  static absl::Status check_log_matching(const Raft& a, const Raft& b);

  // Returns the highest index that any member has committed.
  Index committed() const { return Index(first_.value + entries_.size() - 1); }

 private:
  // Number of committed entries kept. A member that is further behind is compared with the entries that are left.
  static constexpr size_t kWindow = 1 << 20;

  struct Committed {
    Term term;
    uint64_t digest;    // of type and payload; 0 if only the term is known, from a snapshot
    Term seen_in_term;  // a term in which the entry was known to be committed
  };
  struct Member {
    Index committed;
    Term term;
    StateType state = StateType::follower;
  };

  absl::Status check_leader(const Raft& raft, const Member& before);
  absl::Status check_committed(const Raft& raft, Member& member);
  absl::Status compare(const Raft& raft, Index index, Committed entry);

  struct LeaderTerm {
    MemberId leader;
    bool begun = false;  // the member itself was seen as leader, not only named by others
  };
  std::map<Term, LeaderTerm> leader_terms_;
  std::map<MemberId, Member> members_;
  // entries_[i] was committed at first_ + i.
  Index first_{1};
  std::deque<Committed> entries_;
};

}  // namespace holdfast::raft
