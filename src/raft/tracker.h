// ProgressTracker holds a node's active configuration, the votes of the current election and, on the leader, the
// replication Progress of each follower (etcd raft/tracker). Inflights limits the unacknowledged appends to a follower.
// ProgressMap maps member ids to their Progress, and describe() formats progress and configuration as text.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/types.h"
#include "raft/quorum.h"
#include "raft/raftpb.h"

namespace holdfast::raft {

// A window of unacknowledged appends to one follower, limited in messages and in bytes.
class Inflights {
 public:
  Inflights() = default;
  // max_bytes 0: no limit in bytes. The window is full once it holds max_bytes or more, so the last message may exceed
  // the limit.
  Inflights(int max_messages, uint64_t max_bytes)
      : max_messages_(static_cast<size_t>(max_messages)), max_bytes_(max_bytes) {}

  // Adds a message whose last entry is `last`. The window must not be full, and `last` must not decrease.
  void add(Index last, uint64_t bytes);
  // Removes all messages whose last entry is at most `index`.
  void free_up_to(Index index);
  void reset();

  bool full() const { return count_ == max_messages_ || (max_bytes_ != 0 && bytes_ >= max_bytes_); }
  size_t count() const { return count_; }
  uint64_t bytes() const { return bytes_; }
  int max_messages() const { return static_cast<int>(max_messages_); }
  uint64_t max_bytes() const { return max_bytes_; }

 private:
  struct Inflight {
    Index last;
    uint64_t bytes = 0;
  };

  void grow();

  size_t max_messages_ = 0;
  uint64_t max_bytes_ = 0;
  // A ring buffer that grows on demand up to max_messages_. Most followers use a small part of their window.
  std::vector<Inflight> ring_;
  size_t start_ = 0;
  size_t count_ = 0;
  uint64_t bytes_ = 0;
};

enum class ProgressState : uint8_t {
  probe,      // one append per heartbeat interval, until a response shows where the logs agree
  replicate,  // appends are pipelined within the inflight window
  snapshot,   // no appends until the snapshot that was sent has arrived or failed
};
std::string_view name(ProgressState state);  // "StateProbe", ...

// Replication progress of a follower, as its leader knows it.
struct Progress {
  // The follower's log is known to equal the leader's up to here. Invariant: match < next.
  Index match;
  // Index of the next entry to send. Entries in (match, next) are sent and not acknowledged. In state snapshot:
  // pending_snapshot + 1.
  Index next;
  // The commit index that was last sent to the follower, lowered after a rejection.
  Index sent_commit;
  ProgressState state = ProgressState::probe;
  // Index of the snapshot that was sent, in state snapshot; otherwise zero.
  Index pending_snapshot;
  // The follower has responded since the last check_quorum. Always true for the leader itself.
  bool recent_active = false;
  // No appends are sent until the next heartbeat response: a probe is unacknowledged, or the window is full.
  bool append_paused = false;
  Inflights inflights;
  bool is_learner = false;

  bool paused() const { return state == ProgressState::snapshot || append_paused; }

  void become_probe();
  void become_replicate();
  void become_snapshot(Index snapshot_index);

  // Records that an append with this many entries and payload bytes was sent.
  void sent_entries(size_t entries, uint64_t bytes);
  // Returns true if an append with this commit index would raise the follower's commit index.
  bool can_bump_commit(Index commit) const { return commit > sent_commit && sent_commit < next - 1; }

  // Records that the follower has acknowledged the log up to `index`. Returns false if it already had.
  bool maybe_update(Index index);
  // Records that the follower has rejected the append after `rejected`; the logs may agree at `match_hint`. Returns
  // false if the rejection is stale, that is, if later responses have overtaken it.
  bool maybe_decrease_to(Index rejected, Index match_hint);

 private:
  void reset_state(ProgressState to);
};

// "StateReplicate match=11 next=12 paused inflight=3[full]"
std::string describe(const Progress& progress);

// A map from member id to Progress, in ascending order of id. It is a sorted vector, as clusters are small.
class ProgressMap {
 public:
  using value_type = std::pair<MemberId, Progress>;

  Progress* find(MemberId id);
  const Progress* find(MemberId id) const;
  bool contains(MemberId id) const { return find(id) != nullptr; }
  // Inserts or replaces the member's progress.
  Progress& set(MemberId id, Progress progress);
  void erase(MemberId id);
  size_t size() const { return members_.size(); }
  bool empty() const { return members_.empty(); }
  auto begin() { return members_.begin(); }
  auto end() { return members_.end(); }
  auto begin() const { return members_.begin(); }
  auto end() const { return members_.end(); }

 private:
  std::vector<value_type> members_;
};
// Returns one line per member: "1: StateReplicate match=11 next=12\n".
std::string describe(const ProgressMap& map);

// The voters and learners. Invariants: a learner is in no half of `voters`; learners_next are voters of the outgoing
// half that become learners when the joint configuration is left.
struct TrackerConfig {
  JointConfig voters;
  bool auto_leave = false;  // the configuration is joint, and raft leaves it automatically once it is applied
  MemberSet learners;
  MemberSet learners_next;

  bool joint() const { return voters.joint(); }
  bool operator==(const TrackerConfig&) const = default;
};
// "voters=(1 2 3)&&(1 2) learners=(4) autoleave"
std::string describe(const TrackerConfig& config);
ConfState conf_state(const TrackerConfig& config);

struct VoteTally {
  int granted = 0;
  int rejected = 0;
  VoteResult result = VoteResult::pending;
};

// The active configuration of a node, the replication progress of each member, and the votes of the current election.
class ProgressTracker {
 public:
  // max_inflight_bytes 0: no limit.
  ProgressTracker(int max_inflight, uint64_t max_inflight_bytes)
      : max_inflight_(max_inflight), max_inflight_bytes_(max_inflight_bytes) {}

  TrackerConfig config;
  ProgressMap progress;

  Progress fresh_progress() const;
  // Returns a tracker with the same limits and no members.
  ProgressTracker emptied() const { return ProgressTracker(max_inflight_, max_inflight_bytes_); }

  bool singleton() const { return config.voters.incoming.size() == 1 && config.voters.outgoing.empty(); }
  // Returns the highest index that a quorum has acknowledged.
  Index committed() const;
  // Returns true if a quorum has responded since the last check.
  bool quorum_active() const;

  void reset_votes() { votes_.clear(); }
  // Records a member's vote. Only its first vote counts.
  void record_vote(MemberId id, bool granted);
  VoteTally tally_votes() const;

 private:
  struct Vote {
    MemberId from;
    bool granted;
  };

  std::optional<bool> vote_of(MemberId id) const;

  int max_inflight_;
  uint64_t max_inflight_bytes_;
  std::vector<Vote> votes_;
};

}  // namespace holdfast::raft
