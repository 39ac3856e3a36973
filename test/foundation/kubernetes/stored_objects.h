// These functions encode Kubernetes objects as kube-apiserver stores them, with only the fields that tests need.
#pragma once

#include <string>
#include <vector>

#include "base/kubernetes_magic.h"
#include "base/wire.h"

namespace holdfast::kubernetes {

inline std::string encoded_field(uint32_t number, std::string_view bytes) {
  std::string out;
  wire::Writer(out).put_bytes(number, bytes);
  return out;
}

struct TestObject {
  std::string uid;
  std::vector<std::string> owners = {};
  bool is_terminating = false;
  std::string rest = {};  // the encoded fields after the metadata
};

inline std::string stored(const TestObject& object) {
  std::string meta = encoded_field(5, object.uid);
  if (object.is_terminating) meta += encoded_field(9, "\x08\x01");
  for (const std::string& owner : object.owners) meta += encoded_field(13, encoded_field(4, owner));
  return std::string(kKubernetesProtobufMagic) + encoded_field(2, encoded_field(1, meta) + object.rest);
}

inline std::string claim_spec(std::string_view volume) { return encoded_field(2, encoded_field(3, volume)); }

inline std::string volume_spec(std::string_view claim_uid, std::string_view policy, std::string_view phase) {
  return encoded_field(2, encoded_field(4, encoded_field(4, claim_uid)) + encoded_field(5, policy)) +
         encoded_field(3, encoded_field(1, phase));
}

inline std::string service_spec(std::string_view cluster_ip, uint64_t node_port) {
  std::string port = "\x28";  // field 5, a number
  wire::Writer(port).varint(node_port);
  return encoded_field(2, encoded_field(1, port) + encoded_field(3, cluster_ip));
}

inline std::string port_allocator(std::string_view bitmap) {
  return stored({.uid = "allocator", .rest = encoded_field(2, "30000-32767") + encoded_field(3, bitmap)});
}

}  // namespace holdfast::kubernetes
