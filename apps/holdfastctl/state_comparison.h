// compare_state() checks that Holdfast members agree on the replicated state other than keys. It compares a hash of
// each part of that state: users, roles, leases, members and alarms.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "apps/holdfastctl/session.h"
#include "doctor/report.h"

namespace holdfast::ctl {

// Works while clients write. Members respond at different times, so a part counts as different only if it stays the
// same on each member during three rounds of linearizable calls.
doctor::StateComparison compare_state(CommandContext& session, const std::vector<std::string>& endpoints);

// Returns a linearizable read that costs little.
pb::RangeRequest health_read();

doctor::CommonRevision find_common_revision(CommandContext& session, const std::vector<std::string>& endpoints);

}  // namespace holdfast::ctl
