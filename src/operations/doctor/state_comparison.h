// compare_state() checks that Holdfast members agree on the replicated state other than keys. It compares a hash of
// each part of that state: users, roles, leases, members and alarms.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "apps/holdfastctl/session.h"
#include "doctor/report.h"

namespace holdfast::ctl {

// Safe to use while clients write. Members respond at different times, so their hashes may differ briefly. A part is
// therefore reported as different only if the members disagree and no member's hash changes in three consecutive rounds
// of linearizable requests. Gives up after 30 rounds.
doctor::StateComparison compare_state(CommandContext& session, const std::vector<std::string>& endpoints);

// Returns a linearizable read that costs little.
pb::RangeRequest health_read();

// Chooses the revision at which to compare the members' keys: the highest that any endpoint reports. Then sends each
// endpoint a linearizable read, so that it catches up, and lists the endpoints that are still behind.
doctor::CommonRevision find_common_revision(CommandContext& session, const std::vector<std::string>& endpoints);

}  // namespace holdfast::ctl
