// These functions check that members agree on their keys and, for Holdfast members, on the other replicated state. They
// compare a hash of each part of that state: users, roles, leases, members and alarms.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "doctor/member_queries.h"
#include "env/dialog.h"

namespace holdfast::doctor {

// Safe to use while clients write. Members respond at different times, so their hashes may differ briefly. A part is
// therefore reported as different only if the members disagree and no member's hash changes in three consecutive rounds
// of linearizable requests. Gives up after 30 rounds.
StateComparison compare_state(MemberQueries& queries, const std::vector<std::string>& endpoints);

// Chooses the revision at which to compare the members' keys: the highest that any endpoint reports. Then sends each
// endpoint a linearizable read, so that it catches up, and lists the endpoints that are still behind.
CommonRevision find_common_revision(MemberQueries& queries, const std::vector<std::string>& endpoints);

// Adds the members' hashes and the comparison of their state to the report.
void compare_data(MemberQueries& queries, ClusterReport& report);

struct CommonHashes {
  std::vector<std::string> voters;
  int64_t revision = 0;
  std::vector<pb::HashKVResponse> hashes;  // of each voter; empty if not all could be hashed alike
};
// Hashes the keys of all voters at one revision. Tries again if a compaction comes between. Returns DataLoss if a
// voter lacks that revision.
absl::StatusOr<CommonHashes> hash_at_common_revision(MemberQueries& queries, env::Dialog& dialog,
                                                     std::vector<std::string> endpoints);

// The endpoints by compacted revision and hash. Only hashes with the same compacted revision are comparable.
using KeyHashes = std::map<int64_t, std::map<uint32_t, std::vector<std::string>>>;

// Adds the part "keys" to `state`, if it differs or can't be compared.
void add_key_hashes(const KeyHashes& keys, StateComparison& state);

}  // namespace holdfast::doctor
