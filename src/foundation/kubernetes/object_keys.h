// These functions tell from its key what a stored Kubernetes object is, and what it depends on. Pure. Keys are relative
// to kube-apiserver's --etcd-prefix: "pods/shop/web".
#pragma once

#include <string>
#include <string_view>

#include "kubernetes/kubernetes_object.h"

namespace holdfast::kubernetes {

inline constexpr char kDefaultEtcdPrefix[] = "/registry";
inline constexpr char kNamespacesPrefix[] = "namespaces/";
inline constexpr char kServicesPrefix[] = "services/specs/";
inline constexpr char kNodePortsKey[] = "ranges/servicenodeports";

// Returns the prefix of all objects of the key's resource, which the namespace follows: "pods/", "services/specs/" or
// "example.com/cakes/". Empty if the key is no object.
std::string resource_prefix(std::string_view key);
// Returns the key of a claim's volume, a custom resource's definition or a service's port allocator, or "".
std::string outside_dependency(const std::string& key, std::string_view value);

bool is_service(std::string_view key);
bool is_claim(std::string_view key);  // a PersistentVolumeClaim
// True for objects that controllers replace and delete in normal operation.
bool is_derived(std::string_view key, const ObjectMeta& meta);
// True for objects that controllers add to every namespace.
bool is_namespace_default(std::string_view key);
// True for a pod that the controller of the object at `owner` creates again.
bool is_recreated_by(std::string_view key, std::string_view owner);

}  // namespace holdfast::kubernetes
