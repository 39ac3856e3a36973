// serialize() encodes protobuf messages. Use it instead of protobuf's own functions: those return an empty string for a
// message of more than 2 GiB, which a client reads as a valid response without content. tools/tidy forbids them
// elsewhere.
#pragma once

#include <cstddef>
#include <limits>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "google/protobuf/message_lite.h"

namespace holdfast::apply {

// The largest message that protobuf can encode and that etcd's gRPC server sends.
inline constexpr size_t kMessageBytesMax = std::numeric_limits<int32_t>::max();

// grpc-go's error for a response that is too large to send.
absl::Status response_too_large(size_t bytes);

// Returns response_too_large() if the message has more than kMessageBytesMax bytes.
absl::StatusOr<std::string> serialize(const google::protobuf::MessageLite& message);

// For messages whose size the code limits, such as a response that has only a header. A larger one is a failed CHECK.
std::string serialize_small(const google::protobuf::MessageLite& message);

}  // namespace holdfast::apply
