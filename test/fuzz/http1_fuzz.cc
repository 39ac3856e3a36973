// Parses HTTP/1.1 requests. The result must not depend on how the bytes are split, and the parser must keep its limits.
// The target and the headers are then parsed as the gateway does.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "gateway/gateway_metadata.h"
#include "http/browser_policy.h"
#include "http/http_replies.h"
#include "http/http_request_parser.h"

namespace {

constexpr size_t kHeaderLimit = 512;

void interpret(const holdfast::http::HttpRequest& request) {
  using namespace holdfast;
  http::query_set(http::parse_query(request.query()), "a");
  http::decode_path(request.path());
  http::clean_target(request);
  http::BrowserPolicy().refusal(request, false);
  const std::string path = http::clean_path(request.path());
  CHECK(http::clean_path(path) == path && path.find("/../") == std::string::npos);
  gateway::status_json(gateway::gateway_metadata(request, "10.0.0.1:2", gateway::websocket_token(request)).status(),
                       true);
}

std::string parse(std::string_view bytes, size_t step) {
  holdfast::http::HttpRequestParser parser(kHeaderLimit);
  std::string out;
  while (!bytes.empty()) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    while (true) {
      const auto event = parser.consume(piece);
      CHECK(parser.buffered_bytes() <= 8 * kHeaderLimit + 4096 + step);
      if (event == holdfast::http::HttpRequestParser::Event::need_more) break;
      if (event == holdfast::http::HttpRequestParser::Event::failed)
        return out + "!" + std::to_string(parser.error().status);
      if (event == holdfast::http::HttpRequestParser::Event::piece) out += parser.piece();
      if (event == holdfast::http::HttpRequestParser::Event::end) out += "\nend\n";
      if (event != holdfast::http::HttpRequestParser::Event::head) continue;
      const holdfast::http::HttpRequest& request = parser.request();
      CHECK(!request.method.empty() && !request.target.empty());
      if (step > 7) interpret(request);  // only in the pass that doesn't split the bytes
      out += "\n" + request.method + " " + request.target + (parser.keep_alive() ? " keep\n" : " close\n");
      for (const auto& [name, value] : request.fields) out += name + ":" + value + "\n";
    }
    CHECK(piece.empty());
  }
  return out;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  CHECK(parse(bytes, bytes.size() + 1) == parse(bytes, data[0] % 7 + 1));
  return 0;
}
