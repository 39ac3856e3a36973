// These functions encode the client's protobuf messages, and parse the responses. Protobuf's own encoder returns an
// empty string for a message of more than 2 GiB.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "google/protobuf/message_lite.h"

namespace holdfast::client {

// grpc-go's error for a request that is larger than the client's limit.
absl::Status request_too_large(size_t size, size_t limit);

// Returns request_too_large() for more than 2 GiB.
absl::StatusOr<std::string> serialize(const google::protobuf::MessageLite& message);

// For messages whose size has been checked, or is limited by the code. A larger one is a failed CHECK.
std::string serialize_small(const google::protobuf::MessageLite& message);

// Like ParseFromString(), but accepts transactions that are nested up to 500 deep instead of 50, as the server does.
bool parse_message(std::string_view bytes, google::protobuf::MessageLite& message);
// Like parse_message(), but returns INTERNAL for malformed bytes.
absl::Status parse_response(std::string_view bytes, google::protobuf::MessageLite& response);

// Returns header.revision of an encoded response, or 0.
int64_t revision_of(std::string_view response);
// Returns revision + 1, capped at INT64_MAX, because a server's response may contain any value.
inline int64_t revision_after(int64_t revision) { return revision < INT64_MAX ? revision + 1 : revision; }

}  // namespace holdfast::client
