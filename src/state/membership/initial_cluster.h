// Parses --initial-cluster, the list of members of a new cluster (etcd types.URLsMap, membership.NewClusterFromURLsMap;
// MEM-01..03, RAL-15, TRP-40). Also validates URL lists, and derives the initial members and the entries with which
// their Raft logs begin.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "membership/cluster.h"
#include "raft/raftpb.h"

namespace holdfast::membership {

// Maps each member's name to its peer URLs, both sorted.
using InitialCluster = std::map<std::string, std::vector<std::string>>;

// Parses "name=url,name=url2,other=url". A name may occur more than once. Returns InvalidArgument with Go's messages
// for invalid peer URLs.
absl::StatusOr<InitialCluster> parse_initial_cluster(std::string_view text);
std::string to_string(const InitialCluster& cluster);

// Trims, checks and sorts URLs (etcd types.NewURLs). Accepts http and https with host:port and no path, unix, and
// unixs.
absl::StatusOr<std::vector<std::string>> parse_urls(const std::vector<std::string>& urls);

// Returns the members ordered by id. As in etcd, two members with the same id and an id of 0 are errors.
absl::StatusOr<std::vector<MemberRecord>> bootstrap_members(const InitialCluster& cluster, std::string_view token);

// Returns the ID of the cluster that these members bootstrap (MEM-02).
ClusterId bootstrap_cluster_id(const std::vector<MemberRecord>& members);

// Returns the entries with which the Raft log of each initial member begins: one conf change of term 1 for each member,
// ordered by id, with the member's JSON. They count as committed (RAL-15).
std::vector<raft::Entry> bootstrap_entries(std::vector<MemberRecord> members);

}  // namespace holdfast::membership
