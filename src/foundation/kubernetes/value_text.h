// decode_value() makes a stored value readable, for the console and `holdfastctl get --decode`. It knows JSON, and
// Kubernetes' protobuf, CBOR and encrypted values. Pure. Its time and memory are in proportion to the value's size.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace holdfast::kubernetes {

struct DecodedValue {
  std::string format;      // "text", "binary", "JSON", "protobuf", "CBOR" or "encrypted"
  std::string kind = {};   // of a Kubernetes object: "apps/v1 Deployment"
  std::string text = {};   // valid UTF-8, with no control characters but newlines and tabs
  bool is_hidden = false;  // the value is a secret and Secrets::hidden was passed; `text` is empty
};

// A secret is a value that is or contains an object of the kind Secret, or one whose key has a path segment "secrets".
enum class Secrets : uint8_t { hidden, shown };
// Text that exceeds `text_bytes_max` is truncated and marked as such.
DecodedValue decode_value(std::string_view key, std::string_view value, Secrets secrets, size_t text_bytes_max);

}  // namespace holdfast::kubernetes
