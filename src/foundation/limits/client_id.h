// ClientId identifies a client for all limits and fair queues: by its host, and by its connection. It is computed once,
// when the connection is accepted.
#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <utility>

namespace holdfast::limits {

// The part of an address that a client can't change easily: an IPv4 address, or the first 64 bits of an IPv6 address.
// All clients of unix sockets, and the member itself, count as one host: the default host, HostId().
class HostId {
 public:
  HostId() = default;
  // `address` is like "10.0.0.1" or "fe80::1%eth0". Any other text gives the default host.
  explicit HostId(const std::string& address);

  auto operator<=>(const HostId&) const = default;
  uint64_t number() const { return number_; }
  template <class Hash>
  friend Hash AbslHashValue(Hash hash, HostId host) {
    return Hash::combine(std::move(hash), host.number_);
  }

 private:
  uint64_t number_ = 0;
};

struct ClientId {
  HostId host;
  uint64_t connection = 0;  // differs for all connections that are open at the same time
};

}  // namespace holdfast::limits
