// Computes what a majority of voters agrees on, and both majorities in joint consensus (Raft thesis 4.3): election
// results and commit indices. MemberSet is a sorted set of member ids.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/types.h"

namespace holdfast::raft {

// The commit index of an empty set of voters. It is higher than any index, so the empty half of a joint configuration
// doesn't limit the result.
inline constexpr Index kInfiniteIndex{std::numeric_limits<uint64_t>::max()};

// Returns the number as text, or "∞" for kInfiniteIndex.
std::string quorum_index_text(Index index);

enum class VoteResult : uint8_t { pending = 1, lost = 2, won = 3 };
std::string_view name(VoteResult result);  // "VotePending", ...

// Returns the index up to which a voter has acknowledged the log, or nothing if it hasn't responded yet.
using AckedIndex = absl::FunctionRef<std::optional<Index>(MemberId)>;
// Returns a voter's vote, or nothing if it hasn't voted yet.
using CastVote = absl::FunctionRef<std::optional<bool>(MemberId)>;

// A sorted set of member ids. It is a vector, as clusters are small and the set is read far more often than changed.
class MemberSet {
 public:
  MemberSet() = default;
  explicit MemberSet(const std::vector<MemberId>& ids);

  bool contains(MemberId id) const;
  void insert(MemberId id);
  void erase(MemberId id);
  void clear() { ids_.clear(); }
  size_t size() const { return ids_.size(); }
  bool empty() const { return ids_.empty(); }
  // Ascending.
  const std::vector<MemberId>& ids() const { return ids_; }
  auto begin() const { return ids_.begin(); }
  auto end() const { return ids_.end(); }

  bool operator==(const MemberSet&) const = default;

 private:
  std::vector<MemberId> ids_;
};

// Returns the ids in hex, as in etcd's log lines: "(1 2 a)".
std::string describe(const MemberSet& set);

class MajorityConfig : public MemberSet {
 public:
  using MemberSet::MemberSet;

  // Returns the highest index that a majority has acknowledged, or kInfiniteIndex if there are no voters.
  Index committed_index(AckedIndex acked) const;
  // Returns the result of an election. Without voters it is `won`.
  VoteResult vote_result(CastVote vote) const;
  // Returns a text bar chart of the index that each voter has acknowledged, for test output.
  std::string describe_progress(AckedIndex acked) const;
};

// The voters of a configuration. While `outgoing` is not empty the configuration is joint, and decisions need a
// majority of both sets.
struct JointConfig {
  MajorityConfig incoming;
  MajorityConfig outgoing;

  bool joint() const { return !outgoing.empty(); }
  bool contains(MemberId id) const { return incoming.contains(id) || outgoing.contains(id); }
  MajorityConfig ids() const;  // the union
  size_t size() const;         // of the union

  Index committed_index(AckedIndex acked) const;
  VoteResult vote_result(CastVote vote) const;

  bool operator==(const JointConfig&) const = default;
};
// "(1 2 3)" or "(1 2 3)&&(1 2)".
std::string describe(const JointConfig& config);

}  // namespace holdfast::raft
