// ClusterIdentity identifies the cluster that wrote a member's data. After a typo in --data-dir or --wal-dir, the log or the
// database may be all that is left of another cluster. They are then neither used together, nor repaired, nor set aside
// (docs/decisions/0100). The functions block on the disk.
#pragma once

#include <set>
#include <string>

#include "base/types.h"
#include "cluster/member_config.h"
#include "cluster/member_status.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// The log and the database are compared separately, because they may be in different directories.
struct ClusterIdentity {
  ClusterId cluster = {};              // according to the log; 0: unknown
  std::set<MemberId> members = {};     // according to the database; empty: unknown
  ClusterId cluster_of_database = {};  // according to store_cluster_of_database(); 0: unknown

  // Returns true if `other` runs, and nothing that is known about the data contradicts its cluster.
  bool matches(const cluster::MemberStatus& other) const;
  // Says for an operator that the data isn't that of the cluster of `other`.
  std::string explain_mismatch(const cluster::MemberStatus& other) const;
};

// Reads what damage has left readable, and changes nothing. A retired member that never had a key has no owner, because
// its cluster may never have run.
absl::StatusOr<ClusterIdentity> read_cluster_identity(const wal::WalEnvironment& environment,
                                                      const cluster::MemberConfig& config);

// A database doesn't contain its cluster's ID, so an empty file beside it has that in its name. 0 removes the file.
absl::Status store_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config, ClusterId cluster);
// Returns an error that needs_new_id() if that file names another cluster than the log does.
absl::Status check_same_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
