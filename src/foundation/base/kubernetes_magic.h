// Defines the well-known keys and the magic prefixes of values by which the server recognizes Kubernetes' data.
#pragma once

#include <string_view>

namespace holdfast {

// The prefixes that identify the encoding of a value. JSON has none.
inline constexpr std::string_view kKubernetesProtobufMagic("k8s\0", 4);
inline constexpr std::string_view kKubernetesCborMagic = "\xd9\xd9\xf7";
inline constexpr std::string_view kKubernetesEncryptedMagic = "k8s:enc:";

inline constexpr std::string_view kKubernetesCompactionKey = "compact_rev_key";
// The default of --etcd-prefix, under which the remaining names lie.
inline constexpr std::string_view kKubernetesRoot = "/registry";
inline constexpr std::string_view kKubernetesSystemNamespace = "/namespaces/kube-system";
// Only the control plane and the kubelets write here.
inline constexpr std::string_view kKubernetesControlPlaneDirectories[] = {
    "/leases/kube-node-lease/", "/leases/kube-system/", "/masterleases/", "/peerserverleases/", "/ranges/"};

// True for a key that shows that Kubernetes uses the cluster. Events may have a cluster of their own, in which
// kube-apiserver writes the compaction key only after five minutes.
inline bool is_sign_of_kubernetes(std::string_view key) {
  return key.ends_with(kKubernetesSystemNamespace) || key == kKubernetesCompactionKey ||
         key.starts_with("/registry/events/");
}

}  // namespace holdfast
