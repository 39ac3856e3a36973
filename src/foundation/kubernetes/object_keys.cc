#include "kubernetes/object_keys.h"

#include <algorithm>

namespace holdfast::kubernetes {

namespace {

bool is_resource(std::string_view key, std::initializer_list<std::string_view> prefixes) {
  return std::ranges::count(prefixes, resource_prefix(key)) != 0;
}

}  // namespace

std::string resource_prefix(std::string_view key) {
  size_t slash = key.find('/');
  if (key.find('.') < slash || key.starts_with("services/")) slash = key.find('/', slash + 1);
  return slash == std::string_view::npos ? "" : std::string(key.substr(0, slash + 1));
}

std::string outside_dependency(const std::string& key, std::string_view value) {
  if (is_service(key)) return kNodePortsKey;
  if (is_claim(key) && !volume_of_claim(value).empty())
    return "persistentvolumes/" + std::string(volume_of_claim(value));
  const size_t slash = key.find('/');
  if (key.find('.') >= slash) return "";
  const std::string plural = key.substr(slash + 1, key.find('/', slash + 1) - slash - 1);
  return "apiextensions.k8s.io/customresourcedefinitions/" + plural + "." + key.substr(0, slash);
}

bool is_service(std::string_view key) { return key.starts_with(kServicesPrefix); }

bool is_claim(std::string_view key) { return key.starts_with("persistentvolumeclaims/"); }

bool is_derived(std::string_view key, const ObjectMeta& meta) {
  return is_resource(key, {"leases/", "services/endpoints/"}) ||
         (!meta.owners.empty() &&
          is_resource(key, {"pods/", "replicasets/", "controllerrevisions/", "endpointslices/"}));
}

bool is_namespace_default(std::string_view key) {
  return (key.starts_with("serviceaccounts/") && key.ends_with("/default")) ||
         (key.starts_with("configmaps/") && key.ends_with("/kube-root-ca.crt"));
}

// An old pod would claim an IP address and containers that no longer exist.
bool is_recreated_by(std::string_view key, std::string_view owner) {
  return key.starts_with("pods/") &&
         is_resource(owner, {"replicasets/", "statefulsets/", "daemonsets/", "controllers/"});
}

}  // namespace holdfast::kubernetes
