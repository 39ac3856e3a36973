// These pure functions detect a cloned or rolled-back data directory, and decide whether a member may restart after its
// directory was replaced (docs/decisions/0117).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "cluster/remote_cluster.h"

namespace holdfast::cluster {

// The settings that say which member of which cluster the operator means to start.
struct StartSettings {
  std::string name;
  std::string token;                   // token_digest()
  std::vector<std::string> own_urls;   // advertised
  std::vector<std::string> peer_urls;  // of the other listed members
};
// True if the advertised address differs. A changed scheme or a removed flag doesn't count.
bool has_new_address(const StartSettings& last, const StartSettings& now);
// For a member with a new address: returns why `now` belongs to another cluster, or an empty string. `stored_peers` has
// the URLs that the cluster stores for the other members.
std::string find_foreign_setting(const StartSettings& last, const StartSettings& now,
                                 const std::vector<std::string>& stored_peers);

// Returns how `other` proves that the history of the sole voter `self` isn't the cluster's, or an empty string. `self`,
// the last index of its log, and the learners that its unapplied entries add, must be newer than `other`.
std::string find_contradiction(const MemberStatus& self, Index last, const std::set<MemberId>& pending,
                               const MemberStatus& other);

// True if `other` has removed `self`, which is at `own_urls`, and has replaced it or no longer lists it. A member that
// was started with --force-new-cluster by accident does neither.
bool has_superseded(const MemberStatus& other, const MemberStatus& self, const std::vector<std::string>& own_urls);

// Returns the path of a volume in `expected` that seems to be unmounted `now`, or an empty string. What is left then is,
// on a host, a mount point further up, and in a container, a bind mount from deeper inside the host's file system.
std::string find_missing_volume(const env::MountPoints& now, const env::MountPoints& expected);

// The situation of a member whose data directory is no longer the one that it has opened.
struct DetachedMember {
  MemberStatus self;
  ClusterId found_cluster = {};   // of the WAL that the path leads to now; 0: none
  bool has_bootstrapped = false;  // datadir::StoredLog::has_bootstrapped, and only minutes ago
  env::MountPoints found_mount_points = {};
};
// Returns why the member must keep running with its open files, or an empty string if it should restart.
std::string reason_to_stay(const DetachedMember& member, const MemberStatuses& others);

}  // namespace holdfast::cluster
