// Key namespacing: prepends a prefix to the keys in a client's requests, and removes it from the responses, like
// etcd's client/v3/namespace. Also computes the range end of a prefix, and checks whether a range covers a key.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "google/protobuf/message_lite.h"

namespace holdfast::client {

// Returns the range end of all keys with this prefix.
std::string prefix_end(std::string prefix);
// Whether a request for `first` and `range_end` covers the key.
bool in_range(const std::string& key, const std::string& first, const std::string& range_end);

// Prepends `prefix` to the keys in `request`. Message types without keys are unchanged. Returns etcd's error for an
// empty key, because the server can't detect that mistake once the prefix is added.
[[nodiscard]] absl::Status add_prefix(const std::string& prefix, google::protobuf::MessageLite& request);
void remove_prefix(const std::string& prefix, google::protobuf::MessageLite& response);

}  // namespace holdfast::client
