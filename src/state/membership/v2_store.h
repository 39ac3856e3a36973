// Reads and writes the parts of etcd's v2 store that members before 3.7 still use for the membership. Members up to 3.5
// write it to the Raft log as v2 requests. Members up to 3.6 expect it in a raft snapshot. (MEM-10, RAFT-19, RAFT-20,
// TRP-46; etcd api/v2store, api/membership/storev2.go)
//
// Other functions detect v2 clients' data in a store or a request.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "membership/cluster.h"

namespace holdfast::membership {

// Returns the data of a raft snapshot: the JSON of a v2 store with only the membership and the cluster's version.
std::string to_v2_store_json(const RaftCluster& cluster);

// Reads the membership from such JSON, written by Holdfast or etcd. Returns nothing if it is malformed.
std::optional<RaftCluster> from_v2_store_json(std::string_view json, ClusterId id);

// Returns true if the JSON contains anything besides the membership, the cluster's version and the empty directories of
// v2 authentication (etcd IsMetaStoreOnly). Malformed parts are ignored.
bool holds_v2_user_data(std::string_view json);

// The fields of etcdserverpb.Request that are needed here.
struct V2Request {
  uint64_t id = 0;
  std::string_view method;
  std::string_view path;
  std::string_view value;
};
// Parses an entry's payload as a v2 request: a bare one, or one in the field v2 of an InternalRaftRequest. The result
// points into `payload`. Returns nothing for other payloads.
std::optional<V2Request> parse_v2_request(std::string_view payload);
// Returns true if the request changes keys of v2 clients, that is, anything but the membership and the cluster's
// version.
bool writes_v2_user_data(const V2Request& request);

// The v2 key that holds the cluster version.
inline constexpr std::string_view kV2VersionPath = "/0/version";
// Build and parse the v2 key that holds a member's name and client URLs: /0/members/{hex id}/attributes.
std::string v2_attributes_path(MemberId id);
std::optional<MemberId> parse_v2_attributes_path(std::string_view path);

}  // namespace holdfast::membership
