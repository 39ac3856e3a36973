// dial() connects a socket to a server, like Go's net.Dialer. If a name has several addresses, it tries the next one
// when the last has failed or hasn't responded for 300 ms, and the first connection wins (Happy Eyeballs, RFC 8305;
// NET-03). While no address responds, it also tries any new ones that the name gets. Every connection fails
// by itself if the server's machine dies.
#pragma once

#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "env/clock.h"
#include "net/https_proxy.h"

namespace holdfast::net {

using StreamSocket = boost::asio::generic::stream_protocol::socket;

// As long as a gRPC client waits by default: 10 s before its ping, and 20 s after it.
inline constexpr env::Duration kDeadServerTimeout = std::chrono::seconds(30);

struct DialTarget {
  std::string address;  // an IP address, or a host name
  uint16_t port = 0;
  std::string unix_path;            // of a unix socket, instead of address and port
  std::string local_address;        // source IP address for TCP; empty: the system's choice
  std::optional<HttpsProxy> proxy;  // HTTP proxy to tunnel through
  env::Duration timeout;            // for all steps together
  // While DNS is down, use the host's last good address even if it may have changed owners, and fail after a second if
  // there is none. Only for callers that retry, and whose requests any other server would refuse.
  bool accepts_stale_address = false;
  env::Duration dead_server_timeout = kDeadServerTimeout;  // see require_acknowledgements()
};

// Must be called on the thread that runs `io`. `done` runs once on that thread, after dial() has returned, with the
// connected socket or with UNAVAILABLE and the system's error text.
void dial(boost::asio::io_context& io, DialTarget target, std::function<void(const absl::Status&, StreamSocket)> done);

// True if dial() failed because the host refused the connection: no process listens on the port.
bool is_refused(const absl::Status& status);

}  // namespace holdfast::net
