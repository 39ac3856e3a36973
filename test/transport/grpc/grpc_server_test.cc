// Tests the gRPC server with our own client and with raw frames.
#include <gtest/gtest.h>

#include <cctype>
#include <thread>

#include "base/errors.h"
#include "grpc/grpc_request_head.h"
#include "grpc/grpc_wire.h"
#include "test/transport/grpc/client_fixture.h"

namespace holdfast::grpc {
namespace {

using absl::StatusCode;
using namespace std::chrono_literals;

struct Recorder final : GrpcObserver {
  void call_started(const MethodInfo&) override { ++started; }
  void message_received(const MethodInfo&, size_t bytes) override { in += bytes; }
  void message_sent(const MethodInfo&, size_t bytes) override { out += bytes; }
  void call_handled(const Call& call, const CallSummary& summary) override {
    std::lock_guard lock(mutex);
    handled.emplace_back(call.method().name, summary.code);
  }
  std::atomic<size_t> started{0}, in{0}, out{0};
  std::mutex mutex;
  std::vector<std::pair<std::string, StatusCode>> handled;
};

class GrpcServerTest : public ::testing::Test {
 protected:
  Recorder observer;
  EchoServer server{2, {}, {}, &observer};
  BlockingGrpc client{server.listener->port()};

  void expect_error(const CallResult& response, StatusCode code, std::string_view text) {
    EXPECT_EQ(response.status.code(), code);
    EXPECT_EQ(message(response.status), text);
  }
};

TEST_F(GrpcServerTest, UnaryOfManySizes) {
  for (size_t size : {0ul, 1ul, 100ul, 16384ul, 70000ul, 1500000ul}) {
    std::string request(size, 'q');
    CallResult response = client.unary("/test.Echo/Unary", request);
    ASSERT_TRUE(response.status.ok()) << response.status;
    EXPECT_EQ(response.message, request);
  }
  EXPECT_EQ(observer.started, 6u);
  EXPECT_EQ(observer.in, observer.out);  // GEN-14
}

TEST_F(GrpcServerTest, ErrorsTravelInTrailers) {
  expect_error(client.unary("/test.Echo/Fail", ""), StatusCode::kFailedPrecondition, "because: 100% ü");
  expect_error(client.unary("/test.Echo/Drop", ""), StatusCode::kInternal, "call dropped");
  std::lock_guard lock(observer.mutex);
  ASSERT_EQ(observer.handled.size(), 2u);
  EXPECT_EQ(observer.handled[0].second, StatusCode::kFailedPrecondition);
}

TEST_F(GrpcServerTest, UnknownMethodErrorsMatchGrpcGo) {
  expect_error(client.unary("/test.Nope/X", ""), StatusCode::kUnimplemented, "unknown service test.Nope");
  expect_error(client.unary("/test.Echo/X", ""), StatusCode::kUnimplemented, "unknown method X for service test.Echo");
  expect_error(client.unary("/x", ""), StatusCode::kUnimplemented, "malformed method name: \"/x\"");
}

TEST_F(GrpcServerTest, MetadataBothWays) {
  CallResult response = client.unary("/test.Echo/Metadata", "token", {.metadata = {{"token", "abc"}}});
  EXPECT_EQ(response.message, "abc");
  EXPECT_EQ(response.call->metadata("seen"), "token");
  EXPECT_EQ(response.call->metadata("raw-bin"), std::string("\0\1\2\xff", 4));
  EXPECT_EQ(response.call->metadata("after"), "all");
  EXPECT_EQ(client.unary("/test.Echo/Metadata", "k-bin", {.metadata = {{"k-bin", "\xff\xfe"}}}).message, "\xff\xfe");
  EXPECT_EQ(client.unary("/test.Echo/Metadata", "te").message, "<none>");
  EXPECT_EQ(client.unary("/test.Echo/Metadata", "user-agent").message, "holdfast");
}

// GEN-02, TRP-39
TEST_F(GrpcServerTest, MessagesOverTheLimit) {
  expect_error(client.unary("/test.Echo/Unary", std::string(2 * 1024 * 1024 + 1, 'x')), StatusCode::kResourceExhausted,
               "grpc: received message larger than max (2097153 vs. 2097152)");
  EXPECT_TRUE(client.unary("/test.Echo/Unary", std::string(2 * 1024 * 1024, 'x')).status.ok());
}

TEST_F(GrpcServerTest, AnUnreadableResponseIsAnErrorDespiteTheServersOk) {
  BlockingGrpc small({.port = server.listener->port(), .max_receive_message_bytes = 2});
  expect_error(small.stream("/test.Echo/Unary", {"abc"}, nullptr, nullptr), StatusCode::kResourceExhausted,
               "grpc: received message larger than max (3 vs. 2)");
}

std::string reset_frame(uint32_t error) {
  return h2_frame(NGHTTP2_RST_STREAM, 0, 1, std::string(3, '\0') + static_cast<char>(error));
}

// Makes a call to a server that responds with these frames, and then passes its socket to `afterwards`.
CallResult call_responded_with(const std::string& frames, const std::function<CallResult(uint16_t)>& call,
                               const std::function<void(RawSocket&)>& afterwards) {
  const int listener = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  CHECK(::bind(listener, generic, size) == 0 && ::listen(listener, 1) == 0 &&
        ::getsockname(listener, generic, &size) == 0);
  const std::jthread serving([&] {
    RawSocket socket(RawSocket::Accepted{::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC)});
    ::close(listener);
    socket.send(h2_settings());
    socket.read_until("the request");
    socket.send(frames);
    afterwards(socket);
  });
  return call(ntohs(address.sin_port));
}

CallResult call_responded_with(const std::string& frames) {
  return call_responded_with(
      frames, [](uint16_t port) { return BlockingGrpc(port).unary("/test.Echo/Unary", "the request"); },
      [](RawSocket& socket) { socket.read_all(); });
}

TEST_F(GrpcServerTest, TheClientEndsAnOpenRequestWithTheResponse) {
  struct End final : ClientCallEvents {
    void on_message(std::string_view) override {}
    void on_finished(const absl::Status& status) override { ended.set_value(status); }
    std::promise<absl::Status> ended;
  };
  const auto watch = [](const std::string& frames) {
    std::promise<void> was_reset;
    const auto call = [&](uint16_t port) {
      BlockingGrpc watcher(port);
      auto end = std::make_unique<End>();
      auto status = end->ended.get_future();
      watcher.run([&] { watcher.client().start("/test.Echo/Bidi", {}, std::move(end))->write("the request"); });
      was_reset.get_future().wait();
      return CallResult{status.get()};
    };
    return call_responded_with(frames, call, [&](RawSocket& socket) {
      EXPECT_TRUE(socket.read_until(reset_frame(NGHTTP2_CANCEL)).contains(reset_frame(NGHTTP2_CANCEL)));
      was_reset.set_value();
    });
  };
  const std::string ok = h2_literal(":status", "200");
  const std::string refusal = h2_literal("grpc-status", "7") + h2_literal("grpc-message", "no");
  expect_error(watch(h2_frame(1, 5, 1, ok + refusal)), StatusCode::kPermissionDenied, "no");
  expect_error(watch(h2_frame(1, 4, 1, ok) + h2_frame(1, 5, 1, refusal)), StatusCode::kPermissionDenied, "no");
  expect_error(watch(h2_frame(1, 4, 1, ok) + h2_frame(0, 1, 1, "")), StatusCode::kInternal,
               "server closed the stream without sending trailers");
  expect_error(watch(h2_frame(1, 5, 1, h2_literal(":status", "502"))), StatusCode::kUnavailable,
               "unexpected HTTP status code received from server: 502");
}

TEST(GrpcClientErrors, ResetsHaveTheCodesOfTheProtocol) {
  const auto code = [](uint32_t error) { return call_responded_with(reset_frame(error)).status.code(); };
  EXPECT_EQ(code(NGHTTP2_ENHANCE_YOUR_CALM), StatusCode::kResourceExhausted);
  EXPECT_EQ(code(NGHTTP2_INADEQUATE_SECURITY), StatusCode::kPermissionDenied);
  EXPECT_EQ(code(NGHTTP2_REFUSED_STREAM), StatusCode::kUnavailable);
  EXPECT_EQ(code(NGHTTP2_CANCEL), StatusCode::kCancelled);
  EXPECT_EQ(code(NGHTTP2_PROTOCOL_ERROR), StatusCode::kInternal);
}

TEST(GrpcClientErrors, PingsSlowDownUntilTheServerAcceptsThem) {
  const EchoServer server(1, {}, {.keepalive = {.min_ping_interval = 8ms}});
  BlockingGrpc client({.port = server.listener->port(), .ping_after_idle = 1ms});
  int refusals = 0;
  while (refusals < 10 && absl::IsUnavailable(client.unary("/test.Echo/Hang", "", {.timeout = 300ms}).status))
    ++refusals;
  EXPECT_LT(refusals, 10);
}

TEST_F(GrpcServerTest, TheClientReportsBodiesThatAreNoMessages) {
  const auto head = [](const char* status) { return h2_frame(1, 4, 1, h2_literal(":status", status)); };
  expect_error(call_responded_with(head("503") + h2_frame(0, 1, 1, "<html>busy</html>")), StatusCode::kUnavailable,
               "unexpected HTTP status code received from server: 503");
  const std::string ok = h2_frame(1, 5, 1, h2_literal("grpc-status", "0"));
  expect_error(call_responded_with(head("200") + h2_frame(0, 0, 1, std::string(7, '\0')) + ok), StatusCode::kInternal,
               "unexpected EOF");
}

// GEN-12
TEST_F(GrpcServerTest, DeadlineEndsTheCallOnTheServerToo) {
  std::string got;
  RawSocket raw(server.listener->port());
  std::string block = h2_request_block("/test.Echo/Hang") + h2_literal("grpc-timeout", "20m");
  raw.send(std::string(kPrefaceText) + h2_settings() + h2_frame(1, 4, 1, block) +
           h2_frame(0, 1, 1, std::string(5, '\0')));
  EXPECT_NE(h2_response(raw).find("grpc-message: context deadline exceeded"), std::string::npos);
  EXPECT_TRUE(eventually([&] { return server.cancelled == 1; }));
  CallResult response = client.unary("/test.Echo/Hang", "", {.timeout = 20ms});
  expect_error(response, StatusCode::kDeadlineExceeded, "context deadline exceeded");
  EXPECT_TRUE(eventually([&] { return server.cancelled == 2; }));
}

TEST_F(GrpcServerTest, CancelledAndLostCallsReachTheHandler) {
  {
    RawSocket raw(server.listener->port());
    raw.send(std::string(kPrefaceText) + h2_settings() + h2_headers(1, "/test.Echo/Hang") +
             h2_frame(0, 1, 1, std::string(5, '\0')) + h2_headers(3, "/test.Echo/Hang") +
             h2_frame(0, 1, 3, std::string(5, '\0')) + h2_frame(3, 0, 1, std::string("\0\0\0\x8", 4)));
    EXPECT_TRUE(eventually([&] { return server.cancelled == 1; }));
  }
  EXPECT_TRUE(eventually([&] { return server.cancelled == 2; }));
  // Responding to a call that is gone has no effect.
  std::lock_guard lock(server.mutex);
  for (auto& call : server.hanging) {
    EXPECT_TRUE(call->cancelled());
    finish_on_own_thread(call, OutMessage{"late", {}});
  }
}

TEST_F(GrpcServerTest, CallsAreFinishedFromOtherThreads) {
  constexpr int kCalls = 200;
  std::vector<std::promise<std::string>> responses(kCalls);
  client.io().post([&] {
    for (auto& response : responses)
      client.client().unary("/test.Echo/Hang", "", {}, [&](const absl::Status& s, std::string_view m) {
        response.set_value(s.ok() ? std::string(m) : s.ToString());
      });
  });
  ASSERT_TRUE(eventually([&] {
    std::lock_guard lock(server.mutex);
    return server.hanging.size() == kCalls;
  }));
  std::vector<UnaryCallRef> calls;
  {
    std::lock_guard lock(server.mutex);
    calls.swap(server.hanging);
  }
  for (auto& call : calls) {
    SharedBytes tail("tail");
    finish_on_own_thread(std::move(call), OutMessage{"head ", tail});
  }
  for (auto& response : responses) EXPECT_EQ(response.get_future().get(), "head tail");
}

TEST_F(GrpcServerTest, HandlesDroppedOnOtherThreads) {
  std::promise<absl::Status> response;
  client.io().post([&] {
    client.client().unary("/test.Echo/Hang", "", {},
                          [&](const absl::Status& s, std::string_view) { response.set_value(s); });
  });
  ASSERT_TRUE(eventually([&] {
    std::lock_guard lock(server.mutex);
    return !server.hanging.empty();
  }));
  server.release_hanging();
  EXPECT_EQ(message(response.get_future().get()), "call dropped");
}

TEST_F(GrpcServerTest, BidiEcho) {
  std::vector<std::string> sent, received;
  for (int i = 0; i < 500; ++i) sent.push_back(std::string(static_cast<size_t>(i) * 7, 'b'));
  CallResult response = client.stream("/test.Echo/Bidi", sent, nullptr, &received);
  EXPECT_TRUE(response.status.ok()) << response.status;
  EXPECT_EQ(received, sent);
}

// A slow or stopped reader costs the server no more than the producer's own bound.
TEST_F(GrpcServerTest, FlowControlBoundsAStream) {
  size_t bytes = 0;
  CallResult response = client.stream("/test.Echo/Flood", {"3000 20000"}, &bytes, nullptr);
  EXPECT_TRUE(response.status.ok()) << response.status;
  EXPECT_EQ(bytes, 60'000'000u);

  RawSocket raw(server.listener->port());
  std::string request = "100000 20000", message(5, '\0');
  write_message_prefix(message.data(), request.size());
  raw.send(std::string(kPrefaceText) + h2_settings() + h2_headers(1, "/test.Echo/Flood") +
           h2_frame(0, 1, 1, message + request));
  ASSERT_TRUE(eventually([&] { return server.listener->stats().response_bytes_held > 200'000; }));
  EXPECT_LT(server.listener->stats().response_bytes_held, 1'000'000u);
  EXPECT_TRUE(client.unary("/test.Echo/Unary", "still").status.ok());
  raw.close();
  EXPECT_TRUE(eventually([&] { return server.listener->stats().response_bytes_held == 0; }));
}

TEST_F(GrpcServerTest, ServerStreamTakesExactlyOneMessage) {
  CallResult none = client.stream("/test.Echo/Flood", {}, nullptr, nullptr);
  expect_error(none, StatusCode::kInternal,
               "cardinality violation: received no request message from non-client-streaming RPC");
  CallResult two = client.stream("/test.Echo/Flood", {"1 1", "1 1"}, nullptr, nullptr);
  expect_error(two, StatusCode::kInternal,
               "cardinality violation: received multiple request messages for non-client-streaming RPC");
}

TEST_F(GrpcServerTest, NonGrpcRequests) {
  auto response_to = [&](std::string_view block, std::string_view data, std::string_view wanted) {
    RawSocket raw(server.listener->port());
    raw.send(std::string(kPrefaceText) + h2_settings() + h2_frame(1, data.data() ? 4 : 5, 1, block) +
             (data.data() ? h2_frame(0, 1, 1, data) : ""));
    std::string got = h2_response(raw);
    EXPECT_NE(got.find(wanted), std::string::npos) << wanted << "\n" << got;
  };
  std::string head =
      h2_literal(":scheme", "http") + h2_literal(":path", "/test.Echo/Unary") + h2_literal(":authority", "x");
  std::string post = h2_literal(":method", "POST") + head;
  std::string grpc = h2_literal("content-type", "application/grpc");
  response_to(post + h2_literal("content-type", "text/html"), {}, "invalid gRPC request content-type \"text/html\"");
  response_to(h2_literal(":method", "GET") + head + grpc, {},
              "Received a HEADERS frame with :method \"GET\" which should be POST");
  response_to(post + grpc + h2_literal("grpc-timeout", "5x"), {},
              "malformed grpc-timeout: transport: timeout unit is not recognized: \"5x\"");
  response_to(post + grpc + h2_literal("grpc-timeout", ""), {},
              "malformed grpc-timeout: transport: timeout string is too short: \"\"");
  response_to(post + grpc + h2_literal("grpc-timeout", "0S"), {}, "context deadline exceeded");
  const std::string nowhere =
      h2_literal(":method", "POST") + h2_literal(":scheme", "http") + h2_literal(":path", "/test.Echo/Unary") + grpc;
  response_to(nowhere, {}, "no host or :authority header present");
  response_to(post + grpc + h2_literal("host", "y") + h2_literal("host", "z"), {},
              "num values of :authority: 1, num values of host: 2, both must only have 1 value as per HTTP/2 spec");
  response_to(nowhere + h2_literal("host", "x"), std::string_view("\0\0\0", 3), "unexpected EOF");
  response_to(post + grpc + h2_literal("x-bin", "*"), {}, "malformed binary metadata \"*\" in header \"x-bin\"");
  response_to(post + grpc + h2_literal("grpc-encoding", "snappy"), std::string_view("\1\0\0\0\0", 5),
              "grpc: Decompressor is not installed for grpc-encoding \"snappy\"");
  response_to(post + grpc, std::string_view("\1\0\0\0\0", 5),
              "grpc: compressed flag set with identity or empty encoding");
  response_to(post + grpc, std::string_view("\0\0\0", 3), "unexpected EOF");
  response_to(post + grpc, std::string_view("\0\xff\xff\xff\xff", 5),
              "grpc: received message larger than max (4294967295 vs. 2097152)");
}

// GEN-19
TEST_F(GrpcServerTest, MalformedFieldsResetOnlyTheirStream) {
  const std::string valid = h2_request_block("/test.Echo/Unary");
  for (const std::string& block :
       {valid + h2_literal("note", "a\r\nb: c"), valid + h2_literal("Note", "a"), valid + h2_literal("", "a"),
        valid + h2_literal("connection", "close"), valid + h2_literal(":protocol", "late"),
        h2_literal(":path", "/twice") + valid, h2_literal(":status", "200") + valid, h2_request_block("/\n"),
        valid + h2_literal("te", "\r"), h2_literal(":protocol", "\r") + valid}) {
    RawSocket raw(server.listener->port());
    raw.send(std::string(kPrefaceText) + h2_settings() + h2_frame(1, 4, 1, block));
    EXPECT_TRUE(raw.read_until(reset_frame(NGHTTP2_PROTOCOL_ERROR)).contains(reset_frame(NGHTTP2_PROTOCOL_ERROR)))
        << block;
    raw.send(h2_frame(1, 4, 3, valid) + h2_frame(0, 1, 3, std::string(5, '\0')));
    EXPECT_TRUE(h2_response(raw).contains("grpc-status: 0"));
  }
}

// GEN-19
TEST(GrpcRequestHead, JudgesEachByteAtEachPosition) {
  GrpcRequestHead head;
  const auto accepts = [&](std::string_view name, std::string_view value) {
    head.begin(SIZE_MAX);
    head.add(name, value);
    return !head.malformed();
  };
  for (int byte = 0; byte < 256; ++byte) {
    const char c = static_cast<char>(byte);
    const bool is_token = byte < 128 && std::isgraph(byte) != 0 && !std::string_view("\"(),/:;<=>?@[\\]{}").contains(c);
    EXPECT_EQ(accepts(std::string("a") + c, ""), is_token && std::isupper(byte) == 0) << byte;
    for (const size_t size : {1, 10, 11, 12, 40}) {
      for (size_t at = 0; at < size; ++at) {
        std::string value(size, '~');
        value[at] = c;
        ASSERT_EQ(accepts("token", value), byte == '\t' || (byte >= ' ' && byte != 0x7f)) << byte << " at " << at;
      }
    }
  }
}

// RFC 7541 4.2
TEST_F(GrpcServerTest, TrailersConfirmANewSizeOfTheCompressionTable) {
  RawSocket raw(server.listener->port());
  const auto set_to_zero = [](char id) { return h2_frame(NGHTTP2_SETTINGS, 0, 0, std::string{0, id, 0, 0, 0, 0}); };
  raw.send(std::string(kPrefaceText) + set_to_zero(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE) +
           h2_headers(1, "/test.Echo/Unary") + h2_frame(0, 1, 1, std::string(5, '\0')));
  const auto start_of_block = [](uint8_t flags) { return h2_frame(NGHTTP2_HEADERS, flags, 1, "").substr(3); };
  raw.read_until(start_of_block(NGHTTP2_FLAG_END_HEADERS));
  raw.send(set_to_zero(NGHTTP2_SETTINGS_HEADER_TABLE_SIZE) +
           h2_frame(NGHTTP2_WINDOW_UPDATE, 0, 1, std::string{0, 0, 1, 0}));
  const std::string update = start_of_block(NGHTTP2_FLAG_END_HEADERS | NGHTTP2_FLAG_END_STREAM) + '\x20';
  EXPECT_TRUE(raw.read_until(update).contains(update));
}

// GEN-04, TRP-38, CSV-06
TEST_F(GrpcServerTest, TooManyPings) {
  RawSocket raw(server.listener->port());
  raw.send(std::string(kPrefaceText) + h2_settings());
  for (int i = 0; i < 4; ++i) raw.send(h2_frame(6, 0, 0, "12345678"));
  std::string got = raw.read_all();
  EXPECT_NE(got.find("too_many_pings"), std::string::npos);
  // Within a call, after each response, the strikes are forgotten.
  RawSocket fine(server.listener->port());
  fine.send(std::string(kPrefaceText) + h2_settings() + h2_headers(1, "/test.Echo/Bidi"));
  std::string echo = h2_frame(0, 0, 1, std::string("\0\0\0\0\2ok", 7));
  for (int i = 0; i < 10; ++i) {
    fine.send(echo);
    ASSERT_NE(fine.read_until("ok").find("ok"), std::string::npos);
    fine.send(h2_frame(6, 0, 0, "12345678"));
  }
  fine.send(echo);
  EXPECT_NE(fine.read_until("ok").find("ok"), std::string::npos);
}

TEST(GrpcServerStop, GracefulLetsCallsFinish) {
  EchoServer server(2);
  BlockingGrpc client(server.listener->port());
  std::promise<absl::Status> hanging;
  client.io().post([&] {
    client.client().unary("/test.Echo/Hang", "", {},
                          [&](const absl::Status& s, std::string_view) { hanging.set_value(s); });
  });
  ASSERT_TRUE(eventually([&] { return server.listener->stats().calls_open == 1; }));
  RawSocket idle(server.listener->port());
  idle.send(std::string(kPrefaceText) + h2_settings());
  ASSERT_TRUE(eventually([&] { return server.listener->stats().connections_open == 2; }));
  idle.read_until(std::string_view("\4\1", 2));

  std::promise<void> stopped;
  auto stopped_future = stopped.get_future();
  server.listener->stop(1min, [&] { stopped.set_value(); });
  std::string goodbye = idle.read_until("graceful_stop");
  EXPECT_NE(goodbye.find("graceful_stop"), std::string::npos);
  idle.send(h2_frame(6, 1, 0, "going aw"));
  idle.read_all();
  idle.close();
  EXPECT_FALSE(RawSocket(server.listener->port()).connected());
  EXPECT_EQ(stopped_future.wait_for(0s), std::future_status::timeout);
  {
    std::lock_guard lock(server.mutex);
    ASSERT_EQ(server.hanging.size(), 1u);
    finish_on_own_thread(server.hanging[0], OutMessage{"bye", {}});
  }
  EXPECT_TRUE(hanging.get_future().get().ok());
  stopped_future.get();
  EXPECT_EQ(server.listener->stats().connections_open, 0u);
}

TEST(GrpcServerStop, GracePeriodExpires) {
  EchoServer server(2);
  BlockingGrpc client(server.listener->port());
  std::promise<absl::Status> hanging;
  client.io().post([&] {
    client.client().unary("/test.Echo/Hang", "", {},
                          [&](const absl::Status& s, std::string_view) { hanging.set_value(s); });
  });
  ASSERT_TRUE(eventually([&] { return server.listener->stats().calls_open == 1; }));
  std::promise<void> stopped;
  server.listener->stop(10ms, [&] { stopped.set_value(); });
  stopped.get_future().get();
  EXPECT_EQ(hanging.get_future().get().code(), StatusCode::kUnavailable);
  EXPECT_EQ(server.cancelled, 1);
}

TEST(GrpcServerStart, ReportsListenErrors) {
  EchoServer server(1);
  EchoServer second(1, {.port = server.listener->port()});
  EXPECT_EQ(second.started.code(), StatusCode::kUnavailable);
  EXPECT_NE(message(second.started).find("listen tcp 127.0.0.1:"), std::string::npos);
  EchoServer bad(1, {.address = "nowhere"});
  EXPECT_EQ(message(bad.started), "not an IP address: nowhere");
}

TEST(GrpcClientErrors, ConnectionRefused) {
  uint16_t port;
  {
    EchoServer server(1);
    port = server.listener->port();
  }
  BlockingGrpc client(port);
  CallResult response = client.unary("/test.Echo/Unary", "");
  EXPECT_EQ(response.status.code(), StatusCode::kUnavailable);
}

}  // namespace
}  // namespace holdfast::grpc
