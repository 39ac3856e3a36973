// Relays data between two TCP sockets, without a per-connection buffer.
#pragma once

#include <sys/socket.h>

#include <boost/asio/buffer.hpp>
#include <cstddef>
#include <span>

#include "net/dial.h"

namespace holdfast::net {

struct Relayed {
  boost::system::error_code error;  // of either socket; asio::error::eof if `from` has ended
  bool is_target_full = false;
};

// Takes only as many bytes from `from` as `to` accepts, so that the rest stays in the kernel. Both sockets must be
// non-blocking. `scratch` holds nothing afterwards.
inline Relayed relay_some(StreamSocket& from, StreamSocket& to, std::span<char> scratch) {
  using boost::asio::buffer;
  boost::system::error_code error;
  const size_t size = from.receive(buffer(scratch.data(), scratch.size()), MSG_PEEK, error);
  const size_t sent = error ? 0 : to.send(buffer(scratch.data(), size), 0, error);
  if (sent != 0) from.receive(buffer(scratch.data(), sent), MSG_TRUNC, error);  // discards them
  if (error == boost::asio::error::would_block) error.clear();
  return {.error = error, .is_target_full = sent < size};
}

}  // namespace holdfast::net
