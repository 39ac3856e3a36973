// Parses websocket frames. The result must not depend on how the bytes are split, and the reader must keep its limit.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.h"
#include "http/websocket.h"

namespace {

using namespace holdfast;

std::vector<std::string> read_frames(std::string_view bytes, size_t step) {
  constexpr size_t kLimit = 140;
  http::WsReader reader(kLimit);
  std::vector<std::string> out;
  while (!bytes.empty()) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    while (true) {
      const auto event = reader.consume(piece);
      CHECK(reader.buffered_bytes() <= kLimit + 125);
      if (event == http::WsReader::Event::need_more) break;
      out.push_back(std::to_string(static_cast<int>(event)));
      if (event == http::WsReader::Event::failed) return out;
      out.back() += reader.payload();
    }
  }
  return out;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  CHECK(read_frames(bytes, bytes.size() + 1) == read_frames(bytes, data[0] % 7 + 1));
  (void)http::ws_accept(bytes);
  (void)http::has_token(bytes, "upgrade");
  return 0;
}
