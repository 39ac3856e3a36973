// These functions treat IPv4 and IPv6 addresses as Go's net package does (NET-01). Any thread.
#pragma once

#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/v6_only.hpp>

namespace holdfast::net {

// Converts an IPv4-mapped address (::ffff:10.0.0.1), as a dual-stack socket reports it, to plain IPv4 (10.0.0.1).
// Returns other addresses unchanged.
inline boost::asio::ip::address unmapped(const boost::asio::ip::address& address) {
  if (!address.is_v6() || !address.to_v6().is_v4_mapped()) return address;
  return boost::asio::ip::make_address_v4(boost::asio::ip::v4_mapped, address.to_v6());
}

// Opens `acceptor` for `endpoint`, and returns the endpoint to bind it to. Both 0.0.0.0 and :: stand for all addresses
// of both families, unless the machine has no IPv6.
template <class Acceptor>
boost::asio::ip::tcp::endpoint open_for(Acceptor& acceptor, boost::asio::ip::tcp::endpoint endpoint,
                                        boost::system::error_code& error) {
  using boost::asio::ip::tcp;
  if (endpoint.address().is_unspecified()) {
    acceptor.open(tcp::v6(), error);
    if (!error) acceptor.set_option(boost::asio::ip::v6_only(false), error);
    if (!error) return {tcp::v6(), endpoint.port()};
    acceptor.close(error);
    endpoint = {tcp::v4(), endpoint.port()};
  }
  acceptor.open(endpoint.protocol(), error);
  return endpoint;
}

}  // namespace holdfast::net
