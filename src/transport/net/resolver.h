// These functions look up names and addresses in /etc/hosts and in DNS, with c-ares. Different names are looked up
// concurrently, so one that gets no response doesn't delay the others (NET-02). All threads share one NameCache, which
// limits the queries for each name. Each look-up reads /etc/resolv.conf again.
//
// The functions that take `io` must be called on the thread that runs it. `done` runs once on that thread, after the
// function has returned, or never if `io` or `owner` is destroyed first. Other threads may wait for a look-up that runs
// on `io`, so it must keep running until it is destroyed. If DNS doesn't respond, a look-up takes some seconds for each
// name server.
#pragma once

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/address.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "env/process.h"

namespace holdfast::net {

using Addresses = std::vector<boost::asio::ip::address>;

// Finds at least one address, in the order of /etc/hosts or, for DNS, of RFC 6724. Error: NOT_FOUND, "lookup HOST: no
// such host" or another reason. For `accepts_stale`, see DialTarget::accepts_stale_address.
void look_up_addresses(boost::asio::io_context& io, const std::string& host, bool accepts_stale,
                       std::weak_ptr<void> owner, std::function<void(const absl::StatusOr<Addresses>&)> done);

// Blocking version of look_up_addresses(). Any thread. `host` may be an IP address.
absl::StatusOr<Addresses> wait_for_addresses(const std::string& host);

// Blocks until it has the SRV records of `name`, sorted as env::NameResolver::services() describes. Fails like
// look_up_addresses().
absl::StatusOr<std::vector<env::NameResolver::Service>> wait_for_services(const std::string& name);

// Tells `done` whether one of `hosts` resolves to `address`, or `address` resolves to a name that one of `hosts`
// matches. `hosts` are the names in a certificate, and may have wildcards. A mismatch is only reported after new look-ups, which may have to wait for the rate limit.
void match_address(boost::asio::io_context& io, const boost::asio::ip::address& address, std::vector<std::string> hosts,
                   std::weak_ptr<void> owner, std::function<void(bool)> done);

// Declares that `host` is a peer's name, whose addresses are remembered (NameCache::Purpose). Any thread.
void mark_peer_name(const std::string& host);
// Reports that the addresses of `host` didn't lead to the expected server, so that it is looked up sooner. Any thread.
void distrust_addresses(const std::string& host);
// Reports that the expected server has identified itself at an address of `host`. Any thread.
void confirm_addresses(const std::string& host);

}  // namespace holdfast::net
