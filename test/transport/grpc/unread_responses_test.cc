// Tests clients that don't read their responses. The memory for each connection and for all together must be limited,
// and other clients must not be affected.
#include <gtest/gtest.h>

#include "grpc/grpc_wire.h"
#include "test/transport/grpc/client_fixture.h"

namespace holdfast::grpc {
namespace {

constexpr size_t kMegabyte = 1 << 20;

std::string calls(std::string_view path, int count) {
  std::string out(kPrefaceText);
  out += h2_settings();
  for (int i = 0; i < count; ++i) {
    const auto stream = static_cast<uint32_t>(2 * i + 1);
    out += h2_headers(stream, path) + h2_frame(0, 1, stream, std::string(5, '\0'));
  }
  return out;
}

size_t unread(const EchoServer& server) { return server.listener->stats().response_bytes_held; }

TEST(UnreadResponses, ReadsWaitForTheClient) {
  env::NullMetrics metrics;
  limits::MemoryBudget budget({.total = {256 * kMegabyte}}, metrics, "client");
  EchoServer server(1, {.memory = &budget});
  RawSocket raw(server.listener->port());
  raw.send(calls("/test.Echo/LargeRead", 200));
  EXPECT_TRUE(eventually([&] { return unread(server) > 31 * kMegabyte; }));
  BlockingGrpc neighbour(server.listener->port());
  for (int i = 0; i < 10; ++i) EXPECT_EQ(neighbour.unary("/test.Echo/Unary", "fine").message, "fine");
  EXPECT_LT(unread(server), 40 * kMegabyte);
  EXPECT_EQ(server.listener->stats().calls_open, 200u);
}

TEST(UnreadResponses, AClientThatReadsGetsAllResponses) {
  EchoServer server;
  BlockingGrpc client(server.listener->port());
  std::atomic<int> good{0}, ended{0};
  client.run([&] {
    for (int i = 0; i < 200; ++i)
      client.client().unary("/test.Echo/LargeRead", "", {}, [&](const absl::Status& status, std::string_view message) {
        if (status.ok() && message == std::string(kMegabyte, 'r')) ++good;
        ++ended;
      });
  });
  EXPECT_TRUE(eventually([&] { return ended == 200; }));
  EXPECT_EQ(good, 200);
}

// What can't be held back fails instead, once memory is exhausted.
TEST(UnreadResponses, ResponsesOfWritesAreDropped) {
  env::NullMetrics metrics;
  limits::MemoryBudget budget({.connection = {10 * kMegabyte}, .total = {14 * kMegabyte}}, metrics, "client");
  EchoServer server(1, {.memory = &budget});
  RawSocket raw(server.listener->port());
  raw.send(calls("/test.Echo/LargeWrite", 100));
  EXPECT_TRUE(eventually([&] { return server.listener->stats().connections_refused == 1 && budget.held() == 0; }));
  EXPECT_LT(budget.take_released(), static_cast<int64_t>(13 * kMegabyte));
}

TEST(UnreadResponses, ConnectionsThatReadNothingAreClosedWhenMemoryIsExhausted) {
  env::NullMetrics metrics;
  limits::MemoryBudget budget({.total = {16 * kMegabyte}}, metrics, "client");
  EchoServer server(1, {.memory = &budget});
  std::vector<std::unique_ptr<RawSocket>> sockets;
  for (int i = 0; i < 30; ++i) {
    sockets.push_back(std::make_unique<RawSocket>(server.listener->port()));
    sockets.back()->send(calls("/test.Echo/LargeRead", 3));
  }
  EXPECT_TRUE(eventually([&] { return server.listener->stats().connections_refused > 0; }));
  EXPECT_TRUE(eventually([&] { return budget.held() <= static_cast<int64_t>(16 * kMegabyte); }));
  BlockingGrpc neighbour(server.listener->port());
  EXPECT_EQ(neighbour.unary("/test.Echo/LargeRead", "").message.size(), kMegabyte);
  sockets.clear();
  EXPECT_TRUE(eventually([&] { return budget.held() == 0; }));
}

TEST(UnreadResponses, ATrickleDoesNotKeepAConnectionOpen) {
  env::NullMetrics metrics;
  limits::MemoryBudget budget({.total = {kMegabyte}}, metrics, "client");
  EchoServer server(1, {.memory = &budget});
  RawSocket raw(server.listener->port());
  raw.send(calls("/test.Echo/LargeWrite", 20));
  const std::string one_byte("\0\0\0\1", 4);
  EXPECT_TRUE(eventually([&] {
    raw.send(h2_frame(8, 0, 0, one_byte) + h2_frame(8, 0, 1, one_byte));  // WINDOW_UPDATE
    return server.listener->stats().connections_refused == 1 && budget.held() == 0;
  }));
}

TEST(UnreadResponses, AcknowledgementsDoNotKeepAConnectionOpen) {
  env::NullMetrics metrics;
  limits::MemoryBudget budget({.total = {kMegabyte}}, metrics, "client");
  EchoServer server(1, {.memory = &budget});
  RawSocket raw(server.listener->port());
  raw.send(calls("/test.Echo/LargeWrite", 20));
  EXPECT_TRUE(eventually([&] {
    raw.send(h2_settings());
    return server.listener->stats().connections_refused == 1 && budget.held() == 0;
  }));
}

TEST(UnreadResponses, AStreamWhoseLastMessageWasDroppedFails) {
  EchoServer server(1, {}, {.max_send_message_bytes = 100});
  BlockingGrpc client(server.listener->port());
  EXPECT_TRUE(absl::IsResourceExhausted(client.stream("/test.Echo/Flood", {"1 101"}, nullptr, nullptr).status));
}

TEST(UnreadResponses, AFullStreamDeliversNoRequests) {
  EchoServer server;
  RawSocket raw(server.listener->port());
  raw.send(std::string(kPrefaceText) + h2_settings());
  const std::string acknowledgement = h2_frame(4, 1, 0, "");
  ASSERT_NE(raw.read_until(acknowledgement).find(acknowledgement), std::string::npos);
  std::string message(16'005, 'm');
  write_message_prefix(message.data(), 16'000);
  std::string requests = acknowledgement + h2_headers(1, "/test.Echo/Bidi");
  for (int i = 0; i < 60; ++i) requests += h2_frame(0, 0, 1, message);
  ASSERT_TRUE(raw.send(requests));
  EXPECT_TRUE(eventually([&] { return server.listener->stats().request_bytes_held > 35 * message.size(); }));
  EXPECT_LT(unread(server), kOutboxFullBytes + message.size());
}

// The responses to pipelined requests, and what a tunnel sends.
TEST(UnreadResponses, Http1) {
  EchoServer server;
  RawSocket raw(server.listener->port());
  const std::string request =
      "POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n" + std::string(100'000, 'x');
  for (int i = 0; i < 300 && raw.send(request, 200); ++i) EXPECT_LT(unread(server), 2 * kMegabyte);
}

TEST(UnreadResponses, LostPiecesEndOnlyTheirCall) {
  EchoServer server;
  BlockingGrpc client(server.listener->port());
  EXPECT_EQ(client.unary("/test.Echo/LostPieces", "").status, absl::UnavailableError("lost"));
  size_t bytes = 0;
  std::vector<std::string> received;
  EXPECT_EQ(client.stream("/test.Echo/LostPiecesOfStream", {}, &bytes, &received).status,
            absl::UnavailableError("lost"));
  EXPECT_TRUE(received.empty());
  EXPECT_EQ(client.unary("/test.Echo/Unary", "fine").message, "fine");
  EXPECT_TRUE(eventually([&] { return unread(server) == 0; }));
}

}  // namespace
}  // namespace holdfast::grpc
