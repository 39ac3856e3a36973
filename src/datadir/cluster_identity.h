// ClusterIdentity identifies the cluster that a member's WAL and database belong to. It guards against a mistyped
// --data-dir or --wal-dir, which may point at the last copy of another cluster's data. Such data must not be combined
// with this member's, repaired, or set aside (docs/decisions/0100). The functions block on the disk.
#pragma once

#include <set>
#include <string>

#include "base/types.h"
#include "cluster/member_config.h"
#include "cluster/member_status.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// The WAL and the database are compared separately, because they may be in different directories.
struct ClusterIdentity {
  ClusterId cluster = {};              // according to the WAL; 0: unknown
  std::set<MemberId> members = {};     // according to the database; empty: unknown
  ClusterId cluster_of_database = {};  // according to store_cluster_of_database(); 0: unknown

  // Returns true if `other` is running, and every known part of this identity is consistent with its cluster.
  bool matches(const cluster::MemberStatus& other) const;
  // Returns a message for the operator, explaining that the data doesn't belong to the cluster of `other`.
  std::string explain_mismatch(const cluster::MemberStatus& other) const;
};

// Reads as much of the identity as corruption allows, and changes nothing. The identity of a retired member that never
// stored a key is unknown, because its cluster may never have run.
absl::StatusOr<ClusterIdentity> read_cluster_identity(const wal::WalEnvironment& environment,
                                                      const cluster::MemberConfig& config);

// A database doesn't contain its cluster ID, so this records the ID in the name of an empty file. 0 removes the file.
absl::Status store_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config, ClusterId cluster);
// Fails if that file and the WAL name different clusters. needs_new_id() is true for the error.
absl::Status check_same_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
