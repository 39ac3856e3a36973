// These functions read and edit the few fields of stored Kubernetes objects that `undo --namespace` needs. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::kubernetes {

struct ObjectMeta {
  std::string uid;                  // empty if the value is neither protobuf nor JSON, for example encrypted
  std::vector<std::string> owners;  // UIDs
  bool is_terminating = false;
};
ObjectMeta parse_meta(std::string_view value);

// The rest knows only protobuf. It finds no fields in other values, and returns them unchanged.
bool is_protobuf_object(std::string_view value);
std::string without_owners(std::string_view value);
std::string with_owners_of(std::string_view value, std::string_view original);
std::string_view volume_of_claim(std::string_view value);

struct VolumeBinding {
  std::string_view claim_uid, reclaim_policy, phase;
};
VolumeBinding parse_volume(std::string_view value);

std::vector<uint64_t> node_ports_of(std::string_view service);
// Returns what no two services may share, such as "node port 30080" and "cluster IP 10.96.0.7".
std::vector<std::string> allocations_of(std::string_view service);
// Marks `port` as used in kube-apiserver's RangeAllocation.
std::string with_node_port(std::string_view allocation, uint64_t port);

}  // namespace holdfast::kubernetes
