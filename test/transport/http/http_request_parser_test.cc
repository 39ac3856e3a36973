// Tests that HTTP/1.1 requests are parsed like in Go's net/http, and that proxies agree about where each request ends.
// HTTP-15, HTTP-16
#include "http/http_request_parser.h"

#include <gtest/gtest.h>

#include <vector>

#include "fmt/format.h"

namespace holdfast::http {
namespace {

using ParserEvent = HttpRequestParser::Event;

// Writes what the parser found: "GET /path host=h", then "keep" or "close", then the body, or the status of an error.
std::string parse(std::string_view bytes, size_t step, size_t max_header_bytes) {
  HttpRequestParser parser(max_header_bytes);
  std::string out;
  while (!bytes.empty()) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    while (true) {
      const ParserEvent event = parser.consume(piece);
      if (event == ParserEvent::need_more) break;
      if (event == ParserEvent::failed)
        return out + fmt::format("!{} {}", parser.error().status, parser.error().reason);
      if (event == ParserEvent::head) {
        const HttpRequest& request = parser.request();
        out += fmt::format("{} {} host={} {} ", request.method, request.target, request.field("host").value_or("-"),
                           parser.keep_alive() ? "keep" : "close");
      }
      if (event == ParserEvent::piece) out += parser.piece();
      if (event == ParserEvent::end) out += "; ";
    }
    EXPECT_TRUE(piece.empty());
  }
  return out;
}

std::string parse(std::string_view bytes, size_t max_header_bytes = 4096) {
  const std::string whole = parse(bytes, bytes.size(), max_header_bytes);
  for (size_t step : {1, 2, 3, 7}) EXPECT_EQ(parse(bytes, step, max_header_bytes), whole) << step;
  return whole;
}

std::string post(std::string_view fields, std::string_view rest) {
  return fmt::format("POST / HTTP/1.1\r\nHost: h\r\n{}\r\n{}", fields, rest);
}

constexpr std::string_view kInner = "GET /hidden HTTP/1.1\r\nHost: h\r\n\r\n";

TEST(HttpRequestParser, PipelinedRequests) {
  EXPECT_EQ(
      parse("\r\nGET /a?b HTTP/1.1\r\nHost: h:1\r\n\r\n" + post("Content-Length: 3\r\n", "abc") +
            post("Transfer-Encoding: Chunked\r\n", "3\r\nabc\r\n00a;x=\"y\"\r\n0123456789\r\n0\r\nTrailer: t\r\n\r\n") +
            post("Connection: x, Close\r\n", "") + "GET / HTTP/1.0\r\n\r\n"),
      "GET /a?b host=h:1 keep ; POST / host=h keep abc; POST / host=h keep abc0123456789; POST / host=h close ; "
      "GET / host=- close ; ");
}

TEST(HttpRequestParser, UnknownTransferEncodingsAreRefused) {
  for (std::string_view encoding :
       {"xchunked", "chunked, identity", "identity", "gzip", "gzip, chunked", "", "\"chunked\""})
    EXPECT_EQ(parse(post(fmt::format("Transfer-Encoding: {}\r\n", encoding), kInner)), "!501 Not Implemented")
        << encoding;
  EXPECT_EQ(parse(post("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n", kInner)),
            "!501 Not Implemented");
  EXPECT_EQ(parse(post("Transfer-Encoding : chunked\r\n", kInner)), "!400 Bad Request");
  EXPECT_EQ(parse(post("Transfer-Encoding:\r\n chunked\r\n", "0\r\n\r\n")), "POST / host=h keep ; ");
}

TEST(HttpRequestParser, AmbiguousLengths) {
  for (std::string_view length :
       {"", "+3", "-3", "3 3", "0x3", "3,3", "9223372036854775808", "99999999999999999999999"})
    EXPECT_EQ(parse(post(fmt::format("Content-Length: {}\r\n", length), kInner)), "!400 Bad Request") << length;
  EXPECT_EQ(parse(post("Content-Length: 3\r\nContent-Length: 4\r\n", kInner)), "!400 Bad Request");
  EXPECT_EQ(parse(post("Content-Length: 3\r\nContent-Length: 3\r\n", "abc")), "POST / host=h keep abc; ");
  // Both lengths: the chunks count, and the connection isn't used again.
  EXPECT_EQ(parse(post("Content-Length: 3\r\nTransfer-Encoding: chunked\r\n", "1\r\na\r\n0\r\n\r\n")),
            "POST / host=h close a; ");
  EXPECT_EQ(
      parse("POST / HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\na"),
      "POST / host=- close a; ");
}

TEST(HttpRequestParser, MalformedChunks) {
  const std::string start = "POST / host=h keep ";
  for (std::string_view body :
       {"\r\n", "g\r\n", "3\nabc\r\n", "3 x\r\nabc", "-1\r\n", "00000000000000003\r\nabc", "\r3\r\nabc"})
    EXPECT_EQ(parse(post("Transfer-Encoding: chunked\r\n", body)), start + "!400 Bad Request") << body;
  for (std::string_view body : {"3\r\nabcd\r\n", "3\r\nabc\n0\r\n", "3\r\nabcX\r\n0\r\n"})
    EXPECT_EQ(parse(post("Transfer-Encoding: chunked\r\n", body)), start + "abc!400 Bad Request") << body;
  EXPECT_EQ(parse(post("Transfer-Encoding: chunked\r\n", "0\r\na: b\n\n")), start + "!400 Bad Request");
}

// None of these may make the parser keep or skip bytes without end.
TEST(HttpRequestParser, EndlessChunkHeaders) {
  const std::string chunked = post("Transfer-Encoding: chunked\r\n", "");
  EXPECT_TRUE(parse(chunked + "2;" + std::string(5000, 'x')).ends_with("!400 Bad Request"));
  EXPECT_TRUE(parse(chunked + std::string(5000, '0')).ends_with("!400 Bad Request"));
  std::string trailers = chunked + "0\r\n", extensions = chunked, small = chunked;
  for (int i = 0; i < 1000; ++i) {
    trailers += "a: b\r\n";
    extensions += fmt::format("1;{}\r\n \r\n", std::string(100, 'x'));
    small += "1\r\n \r\n";
  }
  EXPECT_TRUE(parse(trailers).ends_with("!400 Bad Request"));
  EXPECT_TRUE(parse(extensions).ends_with("!400 Bad Request"));
  EXPECT_EQ(parse(small + "0\r\n\r\n"), "POST / host=h keep " + std::string(1000, ' ') + "; ");
}

TEST(HttpRequestParser, LinesMayEndWithLfAlone) {
  EXPECT_EQ(parse("GET /a HTTP/1.1\nHost: h\n\nPOST / HTTP/1.1\nHost: h\r\nContent-Length: 1\n\na"),
            "GET /a host=h keep ; POST / host=h keep a; ");
}

TEST(HttpRequestParser, AbsoluteTargets) {
  const auto target = [](std::string_view text) {
    return parse(fmt::format("GET {} HTTP/1.1\r\nHost: other\r\n\r\n", text));
  };
  EXPECT_EQ(target("http://h:2379/health?x=1"), "GET /health?x=1 host=h:2379 keep ; ");
  EXPECT_EQ(target("HTTPS://user:pw@h"), "GET / host=h keep ; ");
  EXPECT_EQ(target("http://h?x"), "GET /?x host=h keep ; ");
  EXPECT_EQ(target("*"), "GET * host=other keep ; ");
  for (std::string_view bad : {"health", "", "h:1", "://h/", "1http://h/", "/a\x01", "/a /b"})
    EXPECT_EQ(target(bad), "!400 Bad Request") << bad;
}

TEST(HttpRequestParser, HeaderSections) {
  EXPECT_EQ(parse(post("X: a\r\n\tb\r\n", "")), "POST / host=h keep ; ");
  for (std::string_view fields : {"no colon\r\n", ": x\r\n", "a b: x\r\n", "X: a\rb\r\n", "Host: i\r\n"})
    EXPECT_EQ(parse(post(fields, "")), "!400 Bad Request") << fields;
  EXPECT_EQ(parse("GET / HTTP/1.1\r\n X: a\r\n\r\n"), "!400 Bad Request");
  EXPECT_EQ(parse("GET / HTTP/1.1\r\n\r\n"), "!400 Bad Request: missing required Host header");
  EXPECT_EQ(parse("GET / HTTP/2.0\r\n\r\n"), "!505 HTTP Version Not Supported: unsupported protocol version");
  for (std::string_view line :
       {"GET /", "GET / HTTP/1.1 ", "GET / HTTP/1", "G(T / HTTP/1.1", " GET / HTTP/1.1", "GET  / HTTP/1.1"})
    EXPECT_EQ(parse(fmt::format("{}\r\nHost: h\r\n\r\n", line)), "!400 Bad Request") << line;
}

TEST(HttpRequestParser, HeaderLimit) {
  const size_t limit = 1000;
  const std::string begin = "GET / HTTP/1.1\r\nHost: h\r\nX: ", end = "\r\n\r\n";
  const std::string value(limit - begin.size() - end.size(), 'x');
  EXPECT_EQ(parse(begin + value + end, limit), "GET / host=h keep ; ");
  EXPECT_EQ(parse(begin + value + "x" + end, limit), "!431 Request Header Fields Too Large");
  EXPECT_EQ(parse("GET /" + std::string(limit, 'x'), limit), "!431 Request Header Fields Too Large");
  std::string empty_fields = "GET / HTTP/1.1\r\n";
  for (int i = 0; i < 300; ++i) empty_fields += "a:\n";
  EXPECT_EQ(parse(empty_fields, limit), "!431 Request Header Fields Too Large");
}

}  // namespace
}  // namespace holdfast::http
