// Parses length-prefixed gRPC messages. The result must not depend on how the bytes are split, and header texts must
// survive encoding and decoding.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/quoting.h"
#include "base/text.h"
#include "base/url.h"
#include "grpc/grpc_wire.h"

namespace {

using holdfast::grpc::MessageReader;

struct Result {
  std::vector<std::string> messages;
  bool failed = false;
  bool inside = false;
  bool operator==(const Result&) const = default;
};

constexpr size_t kLimit = 4096;

Result read_all(std::string_view bytes, size_t step, std::string_view encoding) {
  MessageReader reader;
  reader.reset(kLimit, encoding);
  Result result;
  while (!bytes.empty() && !result.failed) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    while (!piece.empty()) {
      auto event = reader.consume(piece);
      CHECK(reader.buffered_bytes() <= kLimit);
      if (event == MessageReader::Event::message) reader.take_message(result.messages.emplace_back());
      if (event == MessageReader::Event::failed) {
        result.failed = true;
        break;
      }
    }
  }
  result.inside = !result.failed && reader.inside_message();
  return result;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  for (const char* encoding : {"gzip", data[0] % 2 == 0 ? "identity" : "other"})
    CHECK(read_all(bytes, SIZE_MAX, encoding) == read_all(bytes, 1 + data[0], encoding));
  std::string prefix(MessageReader::kPrefixBytes, '\0');
  holdfast::grpc::write_message_prefix(prefix.data(), bytes.size());
  CHECK(bytes.size() > kLimit || read_all(prefix.append(bytes), SIZE_MAX, "").messages.at(0) == bytes);

  std::string encoded = holdfast::grpc::percent_encode(bytes);
  std::string decoded = holdfast::percent_decode(encoded);
  CHECK(holdfast::grpc::percent_encode(decoded) == encoded);
  CHECK(holdfast::decode_base64(holdfast::encode_base64(bytes)) == bytes);
  (void)holdfast::decode_base64(bytes);
  (void)holdfast::go_quote(bytes);
  (void)holdfast::parse_printed(bytes);
  CHECK(holdfast::parse_printed(holdfast::quote_text(bytes)) == bytes);
  CHECK(holdfast::parse_printed(holdfast::printable_text(bytes)) == bytes);
  (void)holdfast::grpc::is_grpc_content_type(bytes);
  (void)holdfast::grpc::grpc_code(bytes);
  if (auto timeout = holdfast::grpc::parse_grpc_timeout(bytes); timeout.ok()) {
    CHECK(timeout->count() >= 0);
    auto again = holdfast::grpc::parse_grpc_timeout(holdfast::grpc::format_grpc_timeout(*timeout));
    CHECK(again.ok() && *again >= *timeout);
  }
  return 0;
}
