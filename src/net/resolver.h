// These functions look up names and addresses in /etc/hosts and in DNS, with c-ares. All look-ups run concurrently, so
// one that gets no response doesn't delay the others (NET-02). Each reads /etc/resolv.conf again.
//
// The look_up functions must be called on the thread that runs `io`. `done` runs once on that thread, after the
// function has returned, or never if `io` is destroyed first. If DNS doesn't respond, a look-up takes some seconds for
// each name server.
#pragma once

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/address.hpp>
#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "env/process.h"

namespace holdfast::net {

using Addresses = std::vector<boost::asio::ip::address>;

// Finds at least one address, in the order of /etc/hosts or, for DNS, of RFC 6724. Error: NOT_FOUND, "lookup HOST: no
// such host" or another reason.
void look_up_addresses(boost::asio::io_context& io, const std::string& host,
                       std::function<void(const absl::StatusOr<Addresses>&)> done);

// Blocking version of look_up_addresses(). Any thread. `host` may be an IP address.
absl::StatusOr<Addresses> wait_for_addresses(const std::string& host);

// Blocks until it has the SRV records of `name`, sorted as env::NameResolver::services() describes. Fails like
// look_up_addresses().
absl::StatusOr<std::vector<env::NameResolver::Service>> wait_for_services(const std::string& name);

// Reverse look-up: `done` gets all host names of `address`, or an empty list after an error.
void look_up_names(boost::asio::io_context& io, const boost::asio::ip::address& address,
                   std::function<void(const std::vector<std::string>&)> done);

}  // namespace holdfast::net
