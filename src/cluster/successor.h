// Chooses the member to which a leader transfers leadership (docs/decisions/0113). Pure.
#pragma once

#include <cstdint>
#include <span>

#include "absl/status/statusor.h"
#include "cluster/member_status.h"

namespace holdfast::cluster {

// A member counts as lagging if its applied index is this far behind the leader's. Writes would pause while it catches
// up.
inline constexpr uint64_t kSuccessorLagMax = 1000;

enum class StepDownReason : uint8_t {
  shutdown,  // or a restart for a repair
  slow_disk,
  full_disk,
  corruption,
  zero_priority,  // --leader-priority=0
  removal,        // the members file no longer lists the leader
};

// A voter that is connected to the leader.
struct SuccessorCandidate {
  MemberId id;
  absl::StatusOr<MemberStatus> status;  // Unimplemented for an etcd member
  bool has_failed = false;              // the leader's last transfer to it failed
};

// Returns the best candidate, or 0 if none would be an improvement. Of equal candidates, the first one wins. `applied`
// is the leader's applied index from before it requested the statuses.
MemberId choose_successor(StepDownReason reason, Index applied, std::span<const SuccessorCandidate> candidates);

}  // namespace holdfast::cluster
