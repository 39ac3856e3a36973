// The prefixes that identify the encoding of a value that kube-apiserver has stored. JSON has none.
#pragma once

#include <string_view>

namespace holdfast {

inline constexpr std::string_view kKubernetesProtobufMagic("k8s\0", 4);
inline constexpr std::string_view kKubernetesCborMagic = "\xd9\xd9\xf7";
inline constexpr std::string_view kKubernetesEncryptedMagic = "k8s:enc:";

}  // namespace holdfast
