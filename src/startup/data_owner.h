// DataOwner says which cluster a member's unusable data comes from. The data is set aside only for that cluster: after a
// typo in --data-dir or --wal-dir, it may be all that is left of another one (docs/decisions/0100).
#pragma once

#include <set>
#include <string>

#include "base/types.h"
#include "startup/member_config.h"
#include "startup/member_status.h"
#include "wal/wal.h"

namespace holdfast::startup {

// The log and the database are compared separately, because they may be in different directories.
struct DataOwner {
  ClusterId cluster = {};           // according to the log; 0: unknown
  std::set<MemberId> members = {};  // according to the database; empty: unknown

  // Returns true if `other` runs, and nothing that is known about the data contradicts its cluster.
  bool matches(const MemberStatus& other) const;
  // Says for an operator that the data isn't that of the cluster of `other`.
  std::string explain_mismatch(const MemberStatus& other) const;
};

// Reads what damage has left readable, and changes nothing. A retired member that never had a key has no owner, because
// its cluster may never have run. Blocks on the disk.
DataOwner read_data_owner(const wal::WalEnvironment& environment, const MemberConfig& config);

}  // namespace holdfast::startup
