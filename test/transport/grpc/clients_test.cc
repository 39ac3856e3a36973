// Tests the server with other clients: curl, nghttp and h2load. A test is skipped if its binary isn't installed.
#include <gtest/gtest.h>

#include "test/transport/grpc/programs.h"

namespace holdfast::grpc {
namespace {

TEST(Clients, CurlHttp1) {
  if (missing("curl")) GTEST_SKIP() << "no curl";
  EchoServer server(2);
  TemporaryDirectory directory;
  EXPECT_EQ(output_of("curl -s -m 20 " + url(server, "/chunks")), "piece 0\npiece 1\npiece 2\n");
  std::string body(3'000'000, 'c');
  std::string file = directory.write("body", body);
  EXPECT_EQ(output_of("curl -s -m 20 --data-binary @" + file + " " + url(server, "/echo") + " | wc -c"), "3000000\n");
  EXPECT_EQ(output_of("curl -s -m 20 -H 'Transfer-Encoding: chunked' --data-binary @" + file + " " +
                      url(server, "/echo") + " | wc -c"),
            "3000000\n");
  EXPECT_TRUE(has(output_of("curl -s -m 20 -I " + url(server, "/later")), "Content-Length: 6"));
  EXPECT_TRUE(has(output_of("curl -s -m 20 -o /dev/null -w '%{http_code}' " + url(server, "/nope")), "404"));
}

// HTTP-01: on plain text, HTTP/2 is gRPC's alone.
TEST(Clients, CurlHttp2PriorKnowledge) {
  if (missing("curl")) GTEST_SKIP() << "no curl";
  EchoServer server(1);
  TemporaryDirectory directory;
  std::string body = directory.write("body", std::string("\0\0\0\0\3abc", 8));
  std::string call = "curl -s -m 20 -i --http2-prior-knowledge -H 'te: trailers' --data-binary @" + body;
  std::string response = output_of(call + " -H 'content-type: application/grpc' " + url(server, "/test.Echo/Unary"));
  EXPECT_TRUE(has(response, "HTTP/2 200"));
  EXPECT_TRUE(has(response, "grpc-status: 0"));
  EXPECT_TRUE(has(response, "abc"));
  EXPECT_TRUE(has(output_of(call + " -H 'content-type: text/plain' " + url(server, "/echo")), "HTTP/2 415"));
  EchoServer all(1, {}, {}, nullptr, {.http2_plain_text = Http2Requests::all});
  response = output_of(call + " -H 'content-type: text/plain' " + url(all, "/echo"));
  EXPECT_TRUE(has(response, "HTTP/2 200")) << response;
  EXPECT_TRUE(has(response, "abc"));
  EXPECT_TRUE(has(output_of("curl -s -m 20 -i --http2-prior-knowledge " + url(all, "/chunks")), "piece 2"));
}

TEST(Clients, Nghttp) {
  if (missing("nghttp")) GTEST_SKIP() << "no nghttp";
  EchoServer server(1);
  TemporaryDirectory directory;
  std::string body = directory.write("body", std::string("\0\0\0\0\3abc", 8));
  std::string response =
      output_of("nghttp -v -t 20 -H ':method: POST' -H 'content-type: application/grpc' -H 'te: trailers' -d " + body +
                " " + url(server, "/test.Echo/Fail"));
  EXPECT_TRUE(has(response, "grpc-status: 9")) << response;
  EXPECT_TRUE(has(response, "grpc-message: because: 100%25 %C3%BC"));
}

TEST(Clients, H2load) {
  if (missing("h2load")) GTEST_SKIP() << "no h2load";
  EchoServer server(2);
  TemporaryDirectory directory;
  std::string body = directory.write("body", std::string(5, '\0'));
  std::string response =
      output_of("timeout 60 h2load -n 20000 -c 10 -m 50 -d " + body +
                " -H 'content-type: application/grpc' -H 'te: trailers' " + url(server, "/test.Echo/Unary"));
  EXPECT_TRUE(has(response, "20000 succeeded, 0 failed, 0 errored")) << response;
}

}  // namespace
}  // namespace holdfast::grpc
