#include "net/socket_owner.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <cstring>

#include "net/addresses.h"

namespace holdfast::net {
namespace {

void copy_address(const boost::asio::ip::address& address, void* to) {
  if (address.is_v4()) {
    std::memcpy(to, address.to_v4().to_bytes().data(), sizeof(in_addr));
  } else {
    std::memcpy(to, address.to_v6().to_bytes().data(), sizeof(in6_addr));
  }
}

// Asks the kernel for the one socket with these ends; see sock_diag(7).
absl::StatusOr<uid_t> owner_of_tcp_socket(const boost::asio::ip::tcp::endpoint& client,
                                          const boost::asio::ip::tcp::endpoint& server) {
  struct {
    nlmsghdr header;
    inet_diag_req_v2 body;
  } request{};
  request.header.nlmsg_len = sizeof request;
  request.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  request.header.nlmsg_flags = NLM_F_REQUEST;
  request.body.sdiag_family = unmapped(server.address()).is_v4() ? AF_INET : AF_INET6;
  request.body.sdiag_protocol = IPPROTO_TCP;
  request.body.idiag_states = ~0U;
  inet_diag_sockid& id = request.body.id;
  id.idiag_sport = htons(client.port());
  id.idiag_dport = htons(server.port());
  copy_address(unmapped(client.address()), id.idiag_src);
  copy_address(unmapped(server.address()), id.idiag_dst);
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;

  struct {
    nlmsghdr header;
    inet_diag_msg body;  // the attributes after it are cut off
  } response{};
  const int kernel = ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
  if (kernel < 0) return absl::UnavailableError("the member can't open a netlink socket");
  const bool has_response = ::send(kernel, &request, sizeof request, 0) > 0 &&
                            ::recv(kernel, &response, sizeof response, 0) == static_cast<ssize_t>(sizeof response);
  ::close(kernel);
  // A closed socket has no inode, and appears to be root's. For a missing one, the kernel may return a listener.
  if (!has_response || response.header.nlmsg_type != SOCK_DIAG_BY_FAMILY || response.body.idiag_inode == 0 ||
      response.body.id.idiag_dport != id.idiag_dport)
    return absl::NotFoundError("the kernel doesn't list the client's socket");
  return response.body.idiag_uid;
}

}  // namespace

absl::StatusOr<std::optional<uid_t>> local_client_of(int socket) {
  const auto lost = [] { return absl::UnavailableError("the connection is lost"); };
  boost::asio::ip::tcp::endpoint server, client;
  auto size = static_cast<socklen_t>(server.capacity());
  if (::getsockname(socket, server.data(), &size) != 0) return lost();
  if (server.data()->sa_family == AF_UNIX) {
    ucred owner{};
    size = sizeof owner;
    if (::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &owner, &size) != 0) return lost();
    return std::optional(owner.uid);
  }
  // Not the client's address, which a local account can choose.
  if (!unmapped(server.address()).is_loopback()) return std::optional<uid_t>();
  if (::getpeername(socket, client.data(), &size) != 0) return lost();
  const absl::StatusOr<uid_t> owner = owner_of_tcp_socket(client, server);
  if (!owner.ok()) return owner.status();
  return std::optional(*owner);
}

}  // namespace holdfast::net
