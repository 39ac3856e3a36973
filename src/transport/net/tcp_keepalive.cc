#include "net/tcp_keepalive.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <climits>
#include <cstdint>

namespace holdfast::net {
namespace {

// Short enough that one lost probe doesn't fail a connection.
constexpr env::Duration kProbeInterval = std::chrono::seconds(5);

template <class Unit>
void set_tcp_timer(int socket, int option, env::Duration duration) {
  const int value = static_cast<int>(std::min<int64_t>(std::chrono::ceil<Unit>(duration).count(), INT_MAX));
  ::setsockopt(socket, IPPROTO_TCP, option, &value, sizeof value);
}

}  // namespace

void enable_keepalive(int socket, env::Duration idle_time) {
  set_tcp_timer<std::chrono::seconds>(socket, TCP_KEEPIDLE, idle_time);
  set_tcp_timer<std::chrono::seconds>(socket, TCP_KEEPINTVL, idle_time);
  const int on = 1;
  ::setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
}

void require_acknowledgements(int socket, env::Duration timeout) {
  enable_keepalive(socket, kKeepaliveIdleTime);
  set_tcp_timer<std::chrono::seconds>(socket, TCP_KEEPINTVL, kProbeInterval);
  set_tcp_timer<std::chrono::milliseconds>(socket, TCP_USER_TIMEOUT, timeout);
}

}  // namespace holdfast::net
