// ClusterIdentity identifies the cluster that a member's WAL and database belong to. It guards against a mistyped
// --data-dir or --wal-dir, which may point at the last copy of another cluster's data. Such data must not be combined
// with this member's, repaired, or moved away so that the member can rejoin with an empty directory
// (docs/decisions/0100). The functions block on the disk.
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
  ClusterId cluster = {};              // the cluster ID in the WAL's metadata; 0: unknown
  std::set<MemberId> members = {};     // the members that the database lists; empty: unknown
  ClusterId cluster_of_database = {};  // the ID in the file name member/snap/cluster-{ID}; 0: unknown

  // Returns true if this data may belong to the cluster of the peer `other`: the peer is running, both cluster IDs
  // equal the peer's, and at least one of `members` is or was a member of its cluster. Unknown fields aren't compared.
  bool matches(const cluster::MemberStatus& other) const;
  // Returns a message for the operator, explaining that the data doesn't belong to the cluster of `other`.
  std::string explain_mismatch(const cluster::MemberStatus& other) const;
};

// Reads the identity, and changes nothing. A field stays unknown if its file is missing or corrupt. If the member was
// removed from its cluster (Marker::retired) and its database holds no keys, all fields are returned as unknown: there
// is no data to protect, so the member may join any cluster.
absl::StatusOr<ClusterIdentity> read_cluster_identity(const wal::WalEnvironment& environment,
                                                      const cluster::MemberConfig& config);

// Records the database's cluster ID by creating the empty file member/snap/cluster-{ID}, because the database itself
// doesn't contain the ID. Replaces an earlier such file. If `cluster` is 0, it only removes the file.
absl::Status store_cluster_of_database(env::FileSystem& files, const cluster::MemberConfig& config, ClusterId cluster);
// Returns FailedPrecondition if member/snap/cluster-{ID} and the WAL name different clusters; OK if either ID is
// unknown. needs_new_id() (member_identity.h) is true for the error: the member can't start from this data.
absl::Status check_same_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
