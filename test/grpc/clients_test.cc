// Tests the server with other clients: curl, nghttp and h2load. A test is skipped if its program isn't installed.
#include <gtest/gtest.h>

#include "test/grpc/programs.h"

namespace holdfast::grpc {
namespace {

TEST(Clients, CurlHttp1) {
  if (missing("curl")) GTEST_SKIP() << "no curl";
  EchoServer server(2);
  TemporaryDirectory folder;
  EXPECT_EQ(output_of("curl -s -m 20 " + url(server, "/chunks")), "piece 0\npiece 1\npiece 2\n");
  std::string body(3'000'000, 'c');
  std::string file = folder.write("body", body);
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
  TemporaryDirectory folder;
  std::string body = folder.write("body", std::string("\0\0\0\0\3abc", 8));
  std::string call = "curl -s -m 20 -i --http2-prior-knowledge -H 'te: trailers' --data-binary @" + body;
  std::string answer = output_of(call + " -H 'content-type: application/grpc' " + url(server, "/test.Echo/Unary"));
  EXPECT_TRUE(has(answer, "HTTP/2 200"));
  EXPECT_TRUE(has(answer, "grpc-status: 0"));
  EXPECT_TRUE(has(answer, "abc"));
  EXPECT_TRUE(has(output_of(call + " -H 'content-type: text/plain' " + url(server, "/echo")), "HTTP/2 415"));
  EchoServer all(1, {}, {}, nullptr, {.http2_plain_text = Http2Requests::all});
  answer = output_of(call + " -H 'content-type: text/plain' " + url(all, "/echo"));
  EXPECT_TRUE(has(answer, "HTTP/2 200")) << answer;
  EXPECT_TRUE(has(answer, "abc"));
  EXPECT_TRUE(has(output_of("curl -s -m 20 -i --http2-prior-knowledge " + url(all, "/chunks")), "piece 2"));
}

TEST(Clients, Nghttp) {
  if (missing("nghttp")) GTEST_SKIP() << "no nghttp";
  EchoServer server(1);
  TemporaryDirectory folder;
  std::string body = folder.write("body", std::string("\0\0\0\0\3abc", 8));
  std::string answer =
      output_of("nghttp -v -t 20 -H ':method: POST' -H 'content-type: application/grpc' -H 'te: trailers' -d " + body +
                " " + url(server, "/test.Echo/Fail"));
  EXPECT_TRUE(has(answer, "grpc-status: 9")) << answer;
  EXPECT_TRUE(has(answer, "grpc-message: because: 100%25 %C3%BC"));
}

TEST(Clients, H2load) {
  if (missing("h2load")) GTEST_SKIP() << "no h2load";
  EchoServer server(2);
  TemporaryDirectory folder;
  std::string body = folder.write("body", std::string(5, '\0'));
  std::string answer =
      output_of("timeout 60 h2load -n 20000 -c 10 -m 50 -d " + body +
                " -H 'content-type: application/grpc' -H 'te: trailers' " + url(server, "/test.Echo/Unary"));
  EXPECT_TRUE(has(answer, "20000 succeeded, 0 failed, 0 errored")) << answer;
}

}  // namespace
}  // namespace holdfast::grpc
