// Sends JSON to the gateway. The result must not depend on how the bytes are split, and a message
// that is written and read again must stay the same.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.h"
#include "json/scanner.h"
#include "rpc.pb.h"
#include "rpc/json_mapping.h"

namespace {

using namespace holdfast;
using namespace holdfast::rpc;

std::vector<std::string> scan(std::string_view bytes, size_t step) {
  json::Scanner scanner;
  std::vector<std::string> out;
  while (!bytes.empty()) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    while (!piece.empty()) {
      const auto event = scanner.consume(piece);
      if (event == json::Scanner::Event::value) out.push_back(scanner.value());
      if (event == json::Scanner::Event::failed) {
        out.push_back("!" + scanner.error());
        return out;
      }
    }
  }
  const auto event = scanner.finish();
  if (event == json::Scanner::Event::value) out.push_back(scanner.value());
  if (event == json::Scanner::Event::failed) out.push_back("!" + scanner.error());
  return out;
}

template <class T>
void round_trip(const std::string& json) {
  T message;
  if (from_json(json, message)) return;
  std::string written;
  append_json(written, message, Html::plain);
  T again;
  const auto error = from_json(written, again);
  CHECK(!error, "{}: {}", written, *error);
  CHECK(message.SerializeAsString() == again.SerializeAsString(), "{}", written);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const size_t step = data[0] % 7 + 1;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  const auto values = scan(bytes, bytes.size() + 1);
  CHECK(values == scan(bytes, step));
  for (const std::string& value : values) {
    if (value.starts_with('!')) continue;
    round_trip<etcdserverpb::TxnRequest>(value);
    round_trip<etcdserverpb::WatchRequest>(value);
    round_trip<etcdserverpb::AuthRoleGrantPermissionRequest>(value);
  }
  return 0;
}
