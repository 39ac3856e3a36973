// These functions parse /etc/resolv.conf and /etc/hosts. They skip what they don't understand.
#pragma once

#include <boost/asio/ip/address.hpp>
#include <istream>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace holdfast::net {

// The parts of /etc/resolv.conf that c-ares would ignore or treat differently from Go.
struct ResolverSettings {
  std::vector<std::string> servers;
  std::optional<std::vector<std::string>> domains;
  int dots_min = 1;
  int timeout_seconds = 5, attempts = 2;  // for each server
  bool only_tcp = false;
};

ResolverSettings parse_resolv_conf(std::istream&& file);

// Returns each address of /etc/hosts with each of its names. c-ares would stop at the first line with an address, and
// some versions merge lines that share a name.
std::vector<std::pair<boost::asio::ip::address, std::string>> parse_hosts(std::istream&& file);

}  // namespace holdfast::net
