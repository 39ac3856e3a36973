// compare_state() compares what members of Holdfast replicate besides the keys: users, roles, leases, members and
// alarms.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/str_join.h"
#include "apps/holdfastctl/session.h"

namespace holdfast::ctl {

struct StateComparison {
  // For each part that differs, such as "leases": the endpoints, grouped by what they have.
  using Groups = std::vector<std::vector<std::string>>;
  std::map<std::string, Groups> different;
  Groups passwords;  // if their hashes differ. That is harmless if the passwords were set under etcd 3.4.
  std::set<std::string> unsettled;               // parts that changed during each attempt
  std::map<std::string, absl::Status> left_out;  // by endpoint; Unimplemented for a member of etcd
  size_t compared = 0;                           // endpoints
};

// Works while clients write. Members answer at different moments, so a part counts as different only if it stays the
// same on each member during three rounds of linearizable calls.
StateComparison compare_state(CommandContext& session, const std::vector<std::string>& endpoints);

// Returns a linearizable read that costs little.
pb::RangeRequest health_read();

// The revision at which to compare the keys: the highest that an endpoint has.
struct CommonRevision {
  int64_t revision = 0;
  std::vector<std::string> lacking;  // endpoints that don't have it after a linearizable read, so they differ
  bool has_timed_out = false;        // one of these reads
};
CommonRevision find_common_revision(CommandContext& session, const std::vector<std::string>& endpoints);

// Returns "a, b and c" for the groups {a, b} and {c}.
inline std::string list_groups(const StateComparison::Groups& groups) {
  return absl::StrJoin(groups, " and ",
                       [](std::string* out, const auto& group) { *out += absl::StrJoin(group, ", "); });
}

}  // namespace holdfast::ctl
