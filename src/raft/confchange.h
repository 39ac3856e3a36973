// Computes configuration changes: single steps and joint consensus (Raft thesis 4.1, 4.3). Changer computes the new
// configuration. Free functions classify, parse and format changes, restore a configuration from a snapshot, and
// compare two ConfStates.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "base/types.h"
#include "raft/raftpb.h"
#include "raft/tracker.h"

namespace holdfast::raft {

ConfChangeV2 as_v2(const ConfChange& change);

// Says whether a change enters a joint configuration, and whether raft then leaves it automatically.
enum class JointEntry : uint8_t { none, leave_automatically, leave_explicitly };
JointEntry joint_entry(const ConfChangeV2& change);
// Returns true for an empty change: it means "leave the joint configuration".
bool leaves_joint(const ConfChangeV2& change);

// Parses changes such as "v1 l2 r3 u4": make 1 a voter, make 2 a learner, remove 3, update 4. Errors: InvalidArgument.
absl::StatusOr<std::vector<ConfChangeSingle>> conf_changes_from_string(std::string_view text);
std::string conf_changes_to_string(absl::Span<const ConfChangeSingle> changes);

struct Configuration {
  TrackerConfig config;
  ProgressMap progress;
};

// Computes the configuration after a change. It doesn't modify the tracker. If the change isn't allowed, it returns an
// error with etcd's text.
class Changer {
 public:
  // last_index: the leader starts probing new members here.
  Changer(const ProgressTracker& tracker, Index last_index) : tracker_(tracker), last_index_(last_index) {}

  // Applies the changes in a single step. They may add or remove at most one voter.
  absl::StatusOr<Configuration> simple(absl::Span<const ConfChangeSingle> changes) const;
  enum class AutoLeave : bool { no, yes };
  absl::StatusOr<Configuration> enter_joint(AutoLeave auto_leave, absl::Span<const ConfChangeSingle> changes) const;
  absl::StatusOr<Configuration> leave_joint() const;

 private:
  absl::StatusOr<Configuration> copy() const;
  absl::Status apply(Configuration& to, absl::Span<const ConfChangeSingle> changes) const;
  void make_voter(Configuration& to, MemberId id) const;
  void make_learner(Configuration& to, MemberId id) const;
  void remove(Configuration& to, MemberId id) const;
  enum class Role : uint8_t { voter, learner };
  void add(Configuration& to, MemberId id, Role role) const;

  const ProgressTracker& tracker_;
  Index last_index_;
};

// Returns the configuration that a snapshot's ConfState describes. `empty` is a tracker without members.
absl::StatusOr<Configuration> restore_configuration(const ProgressTracker& empty, Index last_index,
                                                    const ConfState& state);

// Returns true if both have the same members in the same roles, in any order.
bool equivalent(const ConfState& a, const ConfState& b);

}  // namespace holdfast::raft
