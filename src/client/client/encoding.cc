#include "client/encoding.h"

#include <cstdint>

#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "google/protobuf/io/coded_stream.h"

namespace holdfast::client {

absl::Status request_too_large(size_t size, size_t limit) {
  return make_status(absl::StatusCode::kResourceExhausted,
                     fmt::format("trying to send message larger than max ({} vs. {})", size, limit));
}

absl::StatusOr<std::string> serialize(const google::protobuf::MessageLite& message) {
  if (const size_t size = message.ByteSizeLong(); size > INT32_MAX) return request_too_large(size, INT32_MAX);
  return message.SerializeAsString();
}

std::string serialize_small(const google::protobuf::MessageLite& message) {
  auto bytes = serialize(message);
  CHECK(bytes.ok());
  return *std::move(bytes);
}

bool parse_message(std::string_view bytes, google::protobuf::MessageLite& message) {
  constexpr int kNestingMax = 1000;
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  input.SetRecursionLimit(kNestingMax);
  return message.ParseFromCodedStream(&input) && input.ConsumedEntireMessage();
}

absl::Status parse_response(std::string_view bytes, google::protobuf::MessageLite& response) {
  if (parse_message(bytes, response)) return absl::OkStatus();
  return absl::InternalError("the response can't be parsed");
}

int64_t revision_of(std::string_view response) {
  wire::Reader fields(response);
  for (wire::Field field; fields.next(field);) {
    if (field.number != 1 || field.type != wire::Type::bytes) continue;
    wire::Reader header(field.bytes);
    for (wire::Field inner; header.next(inner);)
      if (inner.number == 3) return inner.as_int64();
    return 0;
  }
  return 0;
}

}  // namespace holdfast::client
