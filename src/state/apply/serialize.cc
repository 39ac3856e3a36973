#include "apply/serialize.h"

#include "base/check.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::apply {

absl::Status response_too_large(size_t bytes) {
  return make_status(absl::StatusCode::kResourceExhausted,
                     fmt::format("grpc: trying to send message larger than max ({} vs. {})", bytes, kMessageBytesMax));
}

absl::StatusOr<std::string> serialize(const google::protobuf::MessageLite& message) {
  const size_t size = message.ByteSizeLong();
  if (size > kMessageBytesMax) return response_too_large(size);
  std::string bytes(size, '\0');
  message.SerializeWithCachedSizesToArray(reinterpret_cast<uint8_t*>(bytes.data()));
  return bytes;
}

std::string serialize_small(const google::protobuf::MessageLite& message) {
  absl::StatusOr<std::string> bytes = serialize(message);
  CHECK(bytes.ok(), "a message of {} is too large", message.GetTypeName());
  return *std::move(bytes);
}

}  // namespace holdfast::apply
