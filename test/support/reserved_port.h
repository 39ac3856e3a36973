// ReservedPort and bind_to_free_port() give tests free TCP ports on 127.0.0.1.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <string>

#include "base/check.h"

namespace holdfast::test {

// Binds a new TCP socket to a free port of 127.0.0.1 and returns the port.
inline int bind_to_free_port(int socket) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  CHECK(::bind(socket, reinterpret_cast<sockaddr*>(&address), size) == 0);
  CHECK(::getsockname(socket, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  return ntohs(address.sin_port);
}

// Reserves a port of 127.0.0.1 for a server that a test starts and stops. The socket is bound but doesn't listen, so
// the kernel doesn't assign the port to anybody else. SO_REUSEADDR is set after binding. A server that sets it too, as
// all Go servers do, can still bind the port.
class ReservedPort {
 public:
  ReservedPort() : socket_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)), number_(bind_to_free_port(socket_)) {
    const int yes = 1;
    CHECK(::setsockopt(socket_, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0);
  }
  ReservedPort(const ReservedPort&) = delete;
  ReservedPort& operator=(const ReservedPort&) = delete;
  ~ReservedPort() { ::close(socket_); }

  std::string url() const { return "http://127.0.0.1:" + std::to_string(number_); }

 private:
  const int socket_;
  const int number_;
};

}  // namespace holdfast::test
