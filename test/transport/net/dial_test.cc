#include "net/dial.h"

#include <gtest/gtest.h>
#include <linux/filter.h>
#include <netinet/tcp.h>

#include <boost/asio/ip/tcp.hpp>
#include <utility>

namespace holdfast::net {
namespace {

class DialledSocket : public ::testing::Test {
 protected:
  StreamSocket connect(env::Duration dead_server_timeout) {
    StreamSocket connected(io_);
    dial(io_,
         {.address = "127.0.0.1",
          .port = server_.local_endpoint().port(),
          .timeout = std::chrono::minutes(1),
          .dead_server_timeout = dead_server_timeout},
         [&](const absl::Status&, StreamSocket socket) { connected = std::move(socket); });
    io_.run();
    return connected;
  }

  boost::asio::io_context io_;
  boost::asio::ip::tcp::acceptor server_{io_, {boost::asio::ip::address_v4::loopback(), 0}};
};

TEST_F(DialledSocket, FailsIfItsDataIsNotAcknowledged) {
  StreamSocket socket = connect(std::chrono::milliseconds(100));
  auto accepted = server_.accept();
  sock_filter drop = BPF_STMT(BPF_RET | BPF_K, 0);  // like a machine without power
  const sock_fprog filter{.len = 1, .filter = &drop};
  ASSERT_EQ(::setsockopt(accepted.native_handle(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter), 0);
  char byte = 'x';
  socket.send(boost::asio::buffer(&byte, 1));
  boost::system::error_code error;
  socket.receive(boost::asio::buffer(&byte, 1), 0, error);
  EXPECT_EQ(error, boost::asio::error::timed_out);
}

TEST_F(DialledSocket, IsProbedSeveralTimesBeforeItFails) {
  StreamSocket socket = connect(kDeadServerTimeout);
  const auto option = [&](int level, int name) {
    int value = 0;
    socklen_t size = sizeof value;
    EXPECT_EQ(::getsockopt(socket.native_handle(), level, name, &value, &size), 0);
    return value;
  };
  EXPECT_EQ(option(SOL_SOCKET, SO_KEEPALIVE), 1);
  const int third_probe_seconds = option(IPPROTO_TCP, TCP_KEEPIDLE) + 2 * option(IPPROTO_TCP, TCP_KEEPINTVL);
  EXPECT_LT(third_probe_seconds * 1000, option(IPPROTO_TCP, TCP_USER_TIMEOUT));
}

}  // namespace
}  // namespace holdfast::net
