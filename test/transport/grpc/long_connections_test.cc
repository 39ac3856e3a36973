// Tests the counters of an HTTP/2 connection at their limits: stream IDs and flow-control windows.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <atomic>
#include <cstdint>
#include <future>
#include <string>

#include "test/transport/grpc/client_fixture.h"

namespace holdfast::grpc {
namespace {

std::atomic<int32_t> first_stream_id = 1;

// The linker puts this function between the client and nghttp2, because a billion calls would take too long.
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names are the linker's
extern "C" decltype(nghttp2_session_client_new3) __real_nghttp2_session_client_new3;
extern "C" int __wrap_nghttp2_session_client_new3(nghttp2_session** session, const nghttp2_session_callbacks* callbacks,
                                                  void* user, const nghttp2_option* option, nghttp2_mem* memory) {
  const int result = __real_nghttp2_session_client_new3(session, callbacks, user, option, memory);
  return result != 0 ? result : nghttp2_session_set_next_stream_id(*session, first_stream_id);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

class LastStreamIds : public ::testing::Test {
 protected:
  static constexpr int kCallsPerConnection = 3;
  LastStreamIds() { first_stream_id = INT32_MAX - 2 * (kCallsPerConnection - 1); }
  ~LastStreamIds() override { first_stream_id = 1; }

  bool has_connections(uint64_t count) {
    return eventually([&] { return server.listener->stats().connections_open == count; });
  }

  EchoServer server;
  BlockingGrpc client{server.listener->port()};
};

TEST_F(LastStreamIds, AreServedAndThenTheConnectionIsReplaced) {
  for (int i = 0; i < 3 * kCallsPerConnection + 1; ++i) EXPECT_EQ(client.unary("/test.Echo/Unary", "x").message, "x");
  EXPECT_EQ(server.listener->stats().connections_accepted, 4U);
  EXPECT_TRUE(has_connections(1));
}

TEST_F(LastStreamIds, DoNotLimitTheCallsThatWaitForAConnection) {
  constexpr int kCalls = 4 * kCallsPerConnection;
  std::atomic<int> succeeded = 0;
  client.run([&] {
    for (int i = 0; i < kCalls; ++i)
      client.client().unary("/test.Echo/Unary", "", {},
                            [&](const absl::Status& status, std::string_view) { succeeded += status.ok() ? 1 : 0; });
  });
  EXPECT_TRUE(eventually([&] { return succeeded == kCalls; }));
}

TEST_F(LastStreamIds, LeaveAnOpenCallOnItsConnection) {
  std::promise<absl::Status> hanging;
  client.run([&] {
    client.client().unary("/test.Echo/Hang", "", {},
                          [&](const absl::Status& status, std::string_view) { hanging.set_value(status); });
  });
  for (int i = 0; i < kCallsPerConnection; ++i) EXPECT_EQ(client.unary("/test.Echo/Unary", "x").message, "x");
  EXPECT_TRUE(has_connections(2));
  {
    const std::scoped_lock lock(server.mutex);
    ASSERT_EQ(server.hanging.size(), 1U);
    finish_on_own_thread(server.hanging[0], OutMessage{"late", {}});
  }
  EXPECT_TRUE(hanging.get_future().get().ok());
  EXPECT_TRUE(has_connections(1));
}

TEST(FlowControl, AStreamCarriesMoreThanTheLargestWindow) {
  const EchoServer server;
  BlockingGrpc client(server.listener->port());
  size_t received = 0;
  EXPECT_TRUE(client.stream("/test.Echo/Flood", {"2100 1048576"}, &received, nullptr).status.ok());
  EXPECT_EQ(received, size_t{2100} << 20);
}

// Each side must return the credit for bytes that it discards.
TEST(FlowControl, FailedCallsDoNotUseUpTheConnectionsWindow) {
  constexpr uint32_t kWindow = 64 * 1024;
  const EchoServer server(1, {}, {.connection_window_bytes = kWindow});
  BlockingGrpc client(
      {.port = server.listener->port(), .max_receive_message_bytes = 1, .connection_window_bytes = kWindow});
  const std::string large(4 * size_t{kWindow}, 'x');
  for (int i = 0; i < 20; ++i) {
    EXPECT_TRUE(absl::IsUnimplemented(client.unary("/test.Echo/Unknown", large).status));
    EXPECT_TRUE(absl::IsResourceExhausted(client.unary("/test.Echo/Unary", large).status));
  }
  EXPECT_EQ(client.unary("/test.Echo/Unary", "x").message, "x");
  EXPECT_EQ(server.listener->stats().connections_accepted, 1U);
}

TEST(FlowControl, AWindowMayReachItsMaximumButNotExceedIt) {
  using namespace std::string_view_literals;
  const EchoServer server;
  RawSocket raw(server.listener->port());
  raw.send(std::string(kPrefaceText) + h2_settings() + h2_frame(NGHTTP2_WINDOW_UPDATE, 0, 0, "\x7f\xff\0\0"sv) +
           h2_headers(1, "/test.Echo/Unary") + h2_frame(NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, 1, "\0\0\0\0\0"sv));
  EXPECT_TRUE(h2_response(raw).contains("grpc-status: 0"));
  raw.send(h2_frame(NGHTTP2_WINDOW_UPDATE, 0, 0, "\0\0\0\6"sv));  // one more than the response has used
  EXPECT_TRUE(raw.read_all().contains("\0\0\0\1\0\0\0\3"sv)) << "GOAWAY after stream 1, with FLOW_CONTROL_ERROR";
}

}  // namespace
}  // namespace holdfast::grpc
