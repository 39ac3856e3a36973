// Configures TCP keepalive and timeouts on a socket, so that the kernel detects a dead peer. Both functions do nothing
// for a unix socket.
#pragma once

#include <chrono>

#include "env/clock.h"

namespace holdfast::net {

// Go's idle time before the first probe, which etcd's clients and its gateway use.
inline constexpr env::Duration kKeepaliveIdleTime = std::chrono::seconds(15);

// For accepted sockets. Sends a probe after each `idle_time` without input; the system's number of unanswered probes
// fails the connection. A peer that is alive may stop reading for any time.
void enable_keepalive(int socket, env::Duration idle_time);

// For dialled sockets. Fails the connection once the peer has acknowledged neither data nor probes for `timeout`, or
// hasn't accepted pending data for that long. Probes alone would leave a connection with unacknowledged data to the
// retransmissions, which go on for a quarter of an hour.
void require_acknowledgements(int socket, env::Duration timeout);

}  // namespace holdfast::net
