// choose_successor() picks the member to which a leader transfers leadership when it steps down (docs/decisions/0113).
// It does no I/O and keeps no state.
#pragma once

#include <cstdint>
#include <span>

#include "absl/status/statusor.h"
#include "cluster/member_status.h"

namespace holdfast::cluster {

// A member counts as lagging if its applied index is this far behind the leader's. Writes would pause while it catches
// up.
inline constexpr uint64_t kSuccessorLagMax = 1000;

// Why the leader wants to step down.
enum class StepDownReason : uint8_t {
  shutdown,  // it is stopping, or restarting to repair its database
  slow_disk,
  full_disk,
  corruption,
  zero_priority,  // --leader-priority=0
  removal,        // --members-file no longer lists the leader
};
std::string_view name(StepDownReason reason);

// A voter that is connected to the leader.
struct SuccessorCandidate {
  MemberId id;
  absl::StatusOr<MemberStatus> status;  // Unimplemented for an etcd member
  bool has_failed = false;              // the leader's last transfer to it failed
  bool is_behind = false;               // it was given time, but hasn't acknowledged the leader's applied entries
};

// Returns the best acceptable candidate, or 0 if there is none. `applied` is the leader's applied index from before it
// requested the statuses.
//
// Health is ranked from best to worst: healthy (assumed for etcd members), corrupt database, full disk, slow disk, no
// response. A leader with one of these faults accepts only a healthier candidate, and `shutdown` accepts any of them.
// `zero_priority` needs a healthy candidate that isn't lagging and has a priority above 0; `removal` needs a healthy
// one with --initial-cluster-state=auto. A member that is stopping or has lost log entries is never chosen.
//
// Acceptable candidates are compared by these criteria, in order: responds and has no slow disk; no failed transfer;
// not `is_behind`; not lagging; health; leader priority; Holdfast before etcd; applied index. In a tie, the first one
// wins.
MemberId choose_successor(StepDownReason reason, Index applied, std::span<const SuccessorCandidate> candidates);

}  // namespace holdfast::cluster
