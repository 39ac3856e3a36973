// Hostile clients: memory stays bounded and other connections are served.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include "grpc/grpc_wire.h"
#include "test/foundation/limits/action_counter.h"
#include "test/transport/grpc/client_fixture.h"

namespace holdfast::grpc {
namespace {

using namespace std::literals;

std::string hello() { return std::string(kPrefaceText) + h2_settings(); }

// Reads until the server closes the connection. Returns the error and the debug data of its GOAWAY.
std::string goaway(RawSocket& raw) {
  const std::string got = raw.read_all();
  for (std::string_view rest = got; rest.size() >= 17;) {
    const auto byte = [&](size_t i) { return static_cast<uint32_t>(static_cast<unsigned char>(rest[i])); };
    const size_t size = byte(0) << 16 | byte(1) << 8 | byte(2);
    if (byte(3) == NGHTTP2_GOAWAY && !got.ends_with("<timeout>"))
      return nghttp2_http2_strerror(byte(16)) + " "s.append(rest.substr(17, size - 8));
    rest.remove_prefix(std::min(rest.size(), 9 + size));
  }
  return "not closed with a GOAWAY";
}

// Adds a field of 3840 bytes to the compression table. Each byte 0xbe then stands for it.
std::string large_field() {
  return "\x40\x01x\x7f\x81\x1d" + std::string(3840, 'v');  // 127 + 1 + 29 * 128 = 3840
}

class AbuseTest : public ::testing::Test {
 protected:
  explicit AbuseTest(http::HttpOptions http = {})
      : server(1, {.first_bytes_timeout = http.read_header_timeout}, {}, nullptr, {.http_options = http}) {}

  EchoServer server;
  BlockingGrpc neighbour{server.listener->port()};

  void expect_neighbour_served() { EXPECT_EQ(neighbour.unary("/test.Echo/Unary", "fine").message, "fine"); }
  // Everything that clients made the server hold is gone with them.
  void expect_nothing_left() {
    EXPECT_TRUE(eventually([&] {
      net::ListenerStats stats = server.listener->stats();
      return stats.request_bytes_held == 0 && stats.response_bytes_held == 0 && stats.calls_open == 0;
    }));
  }
  net::ListenerStats stats() { return server.listener->stats(); }
};

TEST_F(AbuseTest, CutAtEachByte) {
  std::string message(5, '\0');
  write_message_prefix(message.data(), 3);
  std::string whole = hello() + h2_headers(1, "/test.Echo/Unary") + h2_frame(0, 1, 1, message + "abc");
  for (size_t size = 0; size < whole.size(); ++size) {
    RawSocket raw(server.listener->port());
    ASSERT_TRUE(raw.send(whole.substr(0, size)));
    raw.half_close();
    std::string got = raw.read_all();
    EXPECT_EQ(got.find("abc"), std::string::npos);
    EXPECT_EQ(got.find("<timeout>"), std::string::npos) << size;
  }
  expect_neighbour_served();
  expect_nothing_left();
}

TEST_F(AbuseTest, EveryByteOfTheFramesChanged) {
  std::string message(5, '\0');
  write_message_prefix(message.data(), 3);
  std::string whole = h2_settings() + h2_headers(1, "/test.Echo/Unary") + h2_frame(0, 1, 1, message + "abc");
  for (size_t at = 0; at < whole.size(); ++at) {
    RawSocket raw(server.listener->port());
    std::string changed = whole;
    changed[at] = static_cast<char>(changed[at] ^ 0xff);
    ASSERT_TRUE(raw.send(std::string(kPrefaceText) + changed));
    raw.half_close();
    EXPECT_EQ(raw.read_all().find("<timeout>"), std::string::npos) << at;
  }
  expect_neighbour_served();
  expect_nothing_left();
}

TEST_F(AbuseTest, MalformedPreface) {
  for (const auto& [text, status] : {std::pair("PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n"s, "HTTP/1.1 505"),
                                     {"PRI / HTTP/1.1\r\n\r\n"s, "HTTP/1.1 400"},
                                     {"\x16\x03\x01\x02\x00\x01"s, "HTTP/1.1 400"},
                                     {"\0\0\0\0"s, "HTTP/1.1 400"}}) {
    RawSocket raw(server.listener->port());
    raw.send(text + std::string(100, '\n'));
    EXPECT_TRUE(raw.read_all().starts_with(status)) << text;
  }
  // After the preface there must be SETTINGS.
  RawSocket raw(server.listener->port());
  raw.send(std::string(kPrefaceText) + h2_headers(1, "/test.Echo/Unary"));
  EXPECT_EQ(goaway(raw), "PROTOCOL_ERROR SETTINGS expected");
  expect_neighbour_served();
}

// One large field in the compression table, named a byte at a time: 4 KiB of memory for each.
TEST_F(AbuseTest, HpackBomb) {
  RawSocket raw(server.listener->port());
  raw.send(hello() +
           h2_frame(1, 4, 1, h2_request_block("/test.Echo/Unary") + large_field() + std::string(8000, '\xbe')));
  // Our code is FRAME_SIZE_ERROR. nghttp2 1.72 enforces the announced limit first, with PROTOCOL_ERROR.
  const bool is_ours = nghttp2_version(0x014800) == nullptr;
  const std::string reset = h2_frame(3, 0, 1, is_ours ? "\0\0\0\6"sv : "\0\0\0\1"sv);
  EXPECT_NE(raw.read_until(reset).find(reset), std::string::npos);
  EXPECT_LT(stats().request_bytes_held, 100'000u);
  expect_neighbour_served();
}

TEST_F(AbuseTest, EndlessContinuation) {
  RawSocket raw(server.listener->port());
  raw.send(hello() + h2_frame(1, 0, 1, h2_request_block("/test.Echo/Unary")));
  std::string more = h2_frame(9, 0, 1, h2_literal("a", "b"));
  for (int i = 0; i < 1000 && raw.send(more); ++i) {
  }
  EXPECT_EQ(goaway(raw), "PROTOCOL_ERROR "s + nghttp2_strerror(NGHTTP2_ERR_TOO_MANY_CONTINUATIONS));
  expect_neighbour_served();
}

// CVE-2023-44487
TEST(AbuseLimits, RapidResetsAreSlowedDown) {
  limits::ActionCounter pauses;
  EchoServer server(1, {}, {.cancelled_calls = {100, &pauses}});
  RawSocket raw(server.listener->port());
  std::string frames = hello();
  for (uint32_t id = 1; id < 3000; id += 2)
    frames += h2_headers(id, "/test.Echo/Hang") + h2_frame(3, 0, id, "\0\0\0\x8"sv);
  raw.send(frames + h2_headers(3001, "/test.Echo/Unary") + h2_frame(0, 1, 3001, "\0\0\0\0\4last"sv));
  EXPECT_NE(raw.read_until("last").find("last"), std::string::npos);
  EXPECT_GT(pauses.count, 1);
  EXPECT_EQ(server.listener->stats().connections_refused, 0u);
}

// The client interleaves its requests. A stream that has used much of its window must still progress concurrently with
// them.
TEST(AbuseLimits, LargeRequestsTakeTurns) {
  limits::ActionCounter throttles;
  EchoServer server(1, {}, {.unfinished_requests = {2 << 20, &throttles}});
  BlockingGrpc client(server.listener->port());
  for (int round = 0; round < 2; ++round) {
    std::vector<std::string> received;
    auto stream = std::async(std::launch::async, [&] {
      return client.stream("/test.Echo/Bidi", std::vector(2000, std::string(3000, 's')), nullptr, &received).status;
    });
    std::atomic<int> good = 0, ended = 0;
    client.run([&] {
      for (int i = 0; i < 100; ++i)
        client.client().unary("/test.Echo/Unary", std::string(1'000'000, 'p'), {},
                              [&](const absl::Status& status, std::string_view response) {
                                good += status.ok() && response.size() == 1'000'000;
                                ++ended;
                              });
    });
    EXPECT_EQ(stream.get(), absl::OkStatus());
    EXPECT_EQ(received.size(), 2000u);
    ASSERT_TRUE(eventually([&] { return ended == 100; }));
    EXPECT_EQ(good, 100);
    EXPECT_GT(throttles.count, round);
  }
}

TEST(AbuseLimits, UnansweredRequestsAreReadAheadUpToALimit) {
  for (const size_t mebibytes : {0u, 64u}) {
    EchoServer server(1, {}, {.read_ahead_bytes = [=] { return mebibytes << 20; }});
    BlockingGrpc client(server.listener->port());
    client.run([&] {
      for (int i = 0; i < 8000; ++i)
        client.client().unary("/test.Echo/Hang", std::string(16'000, 'p'), {},
                              [](const absl::Status&, std::string_view) {});
    });
    const size_t limit = std::max<size_t>(mebibytes, 32) << 20;
    EXPECT_TRUE(eventually([&] { return server.listener->stats().bytes_in > limit; }));
    // Each call is a round of the only I/O thread, in which a server without the limit would read more.
    BlockingGrpc neighbour(server.listener->port());
    for (int i = 0; i < 2000; ++i) ASSERT_EQ(neighbour.unary("/test.Echo/Unary", "fine").message, "fine");
    EXPECT_LT(server.listener->stats().bytes_in, limit + (16 << 20));
  }
}

// Both sides queue more frames than nghttp2 1.71 allows by default.
TEST(AbuseLimits, ThousandsOfCallsAtOnceKeepTheirConnection) {
  constexpr int kCalls = 12'000;
  EchoServer server(1);
  BlockingGrpc client(server.listener->port());
  std::atomic<int> good = 0, ended = 0;
  client.run([&] {
    for (int i = 0; i < kCalls; ++i)
      client.client().unary("/test.Echo/Unary", "x", {}, [&](const absl::Status& status, std::string_view) {
        good += status.ok();
        ++ended;
      });
  });
  ASSERT_TRUE(eventually([&] { return ended == kCalls; }));
  EXPECT_EQ(good, kCalls);
}

// CVE-2025-8671: requests that make the server do the resetting. Their header lists are too long.
TEST_F(AbuseTest, ProvokedServerResets) {
  RawSocket raw(server.listener->port());
  const std::string block = h2_request_block("/test.Echo/Bidi");
  bool open = raw.send(hello() + h2_frame(1, 4, 1, block + large_field()));
  for (uint32_t id = 3; id < 40000 && open; id += 2)
    open = raw.send(h2_frame(1, 4, id, block + std::string(20, '\xbe')));
  EXPECT_EQ(goaway(raw), "ENHANCE_YOUR_CALM too_many_stream_errors");
  expect_neighbour_served();
  expect_nothing_left();
}

TEST_F(AbuseTest, FloodsOfSmallFrames) {
  for (const auto& [frame, reason] :
       {std::pair(h2_frame(6, 0, 0, "12345678"), "too_many_pings"), {h2_frame(0, 0, 1, ""), "too_many_empty_frames"}}) {
    RawSocket raw(server.listener->port());
    bool open = raw.send(hello() + h2_headers(1, "/test.Echo/Bidi"));
    for (int i = 0; i < 20000 && open; ++i) open = raw.send(frame);
    EXPECT_EQ(goaway(raw), "ENHANCE_YOUR_CALM "s + reason);
    expect_neighbour_served();
  }
  expect_nothing_left();
}

// The GOAWAY may be lost behind the acknowledgements that the client doesn't read.
TEST_F(AbuseTest, FloodOfSettings) {
  RawSocket raw(server.listener->port());
  std::string many;
  for (int i = 0; i < 1000; ++i) many += h2_settings();
  bool open = raw.send(hello());
  for (int i = 0; i < 5000 && open; ++i) open = raw.send(many);
  EXPECT_TRUE(eventually([&] { return stats().connections_refused == 1; }));
  EXPECT_GT(stats().bytes_in, many.size());
  expect_neighbour_served();
}

TEST_F(AbuseTest, FourGibibyteMessage) {
  RawSocket raw(server.listener->port());
  raw.send(hello() + h2_headers(1, "/test.Echo/Unary") +
           h2_frame(0, 0, 1, std::string("\0\xff\xff\xff\xff", 5) + std::string(10000, 'x')));
  EXPECT_NE(h2_response(raw).find("grpc: received message larger than max (4294967295 vs. 2097152)"),
            std::string::npos);
  EXPECT_LT(stats().request_bytes_held, 1000u);
  expect_neighbour_served();
}

// Many streams, each with an unfinished message, of a client that ignores the smaller windows.
TEST_F(AbuseTest, UnfinishedMessages) {
  RawSocket raw(server.listener->port());
  raw.send(hello());
  // The server's windows of 1 MiB a stream hold once its SETTINGS are acknowledged, which come before the
  // acknowledgement of ours. A client that ignores flow control is reset for that and proves nothing here.
  const std::string acknowledgement = h2_frame(4, 1, 0, "");
  ASSERT_NE(raw.read_until(acknowledgement).find(acknowledgement), std::string::npos);
  ASSERT_TRUE(raw.send(acknowledgement));
  std::string prefix(5, '\0');
  write_message_prefix(prefix.data(), 2'000'000);
  std::string part = std::string(16000, 'x');
  size_t most = 0;
  for (uint32_t id = 1; id < 2 * 150; id += 2) {
    const uint64_t before = stats().bytes_in;
    bool open = raw.send(h2_headers(id, "/test.Echo/Unary") + h2_frame(0, 0, id, prefix));
    for (int i = 0; i < 60 && open; ++i) open = raw.send(h2_frame(0, 0, id, part));
    ASSERT_TRUE(open);
    // One stream's worth, below all windows, is taken in before the next is sent.
    ASSERT_TRUE(eventually([&] { return stats().bytes_in - before >= 60 * part.size(); }));
    most = std::max<size_t>(most, stats().request_bytes_held);
  }
  EXPECT_NE(h2_response(raw).find("grpc: too many unfinished messages on one connection"), std::string::npos);
  EXPECT_GT(most, 10'000'000u);
  EXPECT_LT(most, 70'000'000u);
  expect_neighbour_served();
  raw.close();
  expect_nothing_left();
}

// Only this test has short timeouts. In the others, they would close connections in place of the tested limit.
class AbuseTimeouts : public AbuseTest {
 protected:
  AbuseTimeouts() : AbuseTest({.read_header_timeout = 300ms, .read_body_timeout = 300ms}) {}
};

TEST_F(AbuseTimeouts, SlowLoris) {
  std::vector<std::unique_ptr<RawSocket>> sockets;
  for (std::string begin :
       {std::string(), std::string("G"), std::string("GET / HTTP/1.1\r\nHost: x\r\nX: "),
        std::string("POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nabc"),
        std::string(kPrefaceText.substr(0, 10)), hello() + h2_frame(1, 0, 1, h2_request_block("/test.Echo/Unary"))}) {
    sockets.push_back(std::make_unique<RawSocket>(server.listener->port()));
    sockets.back()->send(begin);
  }
  for (auto& socket : sockets) EXPECT_EQ(socket->read_all().find("<timeout>"), std::string::npos);
  EXPECT_EQ(stats().connections_refused, 6u);
  expect_neighbour_served();
}

TEST_F(AbuseTest, HttpLimits) {
  auto response = [&](const std::string& request) {
    RawSocket raw(server.listener->port());
    raw.send(request);
    return raw.read_all();
  };
  EXPECT_TRUE(response("GET / HTTP/1.1\r\nHost: x\r\nX: " + std::string(1'100'000, 'x')).starts_with("HTTP/1.1 431"));
  EXPECT_TRUE(
      response("POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n").starts_with("HTTP/1.1 413"));
  std::string chunk = "100000\r\n" + std::string(0x100000, 'c') + "\r\n", chunked;
  for (int i = 0; i < 5; ++i) chunked += chunk;
  EXPECT_TRUE(response("POST /echo HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + chunked)
                  .starts_with("HTTP/1.1 413"));
  EXPECT_TRUE(response("GET / HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 400"));
  EXPECT_TRUE(response("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n").starts_with("HTTP/1.1 400"));
  EXPECT_TRUE(response("what is this\r\n\r\n").starts_with("HTTP/1.1 400"));
  // What stands in a body is never executed as a request.
  const std::string hidden = "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 6\r\n\r\nhidden";
  for (const char* fields :
       {"Transfer-Encoding: xchunked", "Transfer-Encoding: gzip", "Content-Length: 1\r\nContent-Length: 2"})
    EXPECT_EQ(response("POST / HTTP/1.1\r\nHost: a\r\n" + std::string(fields) + "\r\n\r\n" + hidden).find("hidden"),
              std::string::npos);
  expect_neighbour_served();
  expect_nothing_left();
}

TEST_F(AbuseTest, PipeliningIsBounded) {
  RawSocket raw(server.listener->port());
  raw.send("GET /hang HTTP/1.1\r\nHost: x\r\n\r\n");
  std::string request = "GET /later HTTP/1.1\r\nHost: x\r\n\r\n", many;
  for (int i = 0; i < 10000; ++i) many += request;
  bool taken = true;
  for (int i = 0; i < 200 && taken; ++i) taken = raw.send(many, 500);
  EXPECT_FALSE(taken);
  EXPECT_TRUE(eventually([&] { return stats().calls_open == 1; }));  // the connection is still open
  EXPECT_LT(stats().request_bytes_held, 1'000'000u);
  expect_neighbour_served();
}

TEST(AbuseLimits, ConnectionsBeyondTheLimitWait) {
  EchoServer server(1, {.max_connections = 3});
  std::vector<std::unique_ptr<RawSocket>> sockets;
  for (int i = 0; i < 3; ++i) sockets.push_back(std::make_unique<RawSocket>(server.listener->port()));
  ASSERT_TRUE(eventually([&] { return server.listener->stats().connections_open == 3; }));
  RawSocket late(server.listener->port());
  late.send("GET /later HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
  sockets[0]->send("GET /later HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_NE(sockets[0]->read_until("later").find("later"), std::string::npos);
  EXPECT_EQ(server.listener->stats().connections_open, 3u);
  sockets[1]->close();
  EXPECT_NE(late.read_until("later").find("later"), std::string::npos);
}

// GEN-03
TEST(AbuseLimits, ConcurrentStreams) {
  EchoServer server(1, {}, {.max_concurrent_streams = 5});
  RawSocket raw(server.listener->port());
  raw.send(hello());
  EXPECT_NE(raw.read_until(std::string_view("\0\3\0\0\0\5", 6)).find(std::string("\0\3\0\0\0\5", 6)),
            std::string::npos);
  // Before the client has acknowledged the limit it may not know it: streams beyond are refused, and can be tried
  // again.
  for (uint32_t id = 1; id <= 13; id += 2) raw.send(h2_headers(id, "/test.Echo/Bidi"));
  std::string refused("\0\0\4\3\0\0\0\0\xd\0\0\0\7", 13);
  EXPECT_NE(raw.read_until(refused).find(refused), std::string::npos);
  EXPECT_EQ(server.listener->stats().calls_open, 5u);
}

}  // namespace
}  // namespace holdfast::grpc
