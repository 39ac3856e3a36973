#include "net/https_proxy.h"

#include <algorithm>
#include <boost/asio/ip/network_v6.hpp>
#include <cstdlib>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/url.h"
#include "fmt/format.h"
#include "net/addresses.h"

namespace holdfast::net {
namespace {

namespace ip = boost::asio::ip;

// IPv4 addresses are mapped.
std::optional<ip::address_v6> as_v6(const std::string& text) {
  boost::system::error_code error;
  const ip::address address = ip::make_address(text, error);
  if (error) return std::nullopt;
  return address.is_v6() ? address.to_v6() : ip::make_address_v6(ip::v4_mapped, address.to_v4());
}

bool is_in_network(const ip::address_v6& address, const std::string& network) {
  const size_t slash = network.find('/');
  const auto first = as_v6(network.substr(0, slash));
  uint32_t bits = 0;
  if (!first || !absl::SimpleAtoi(network.substr(slash + 1), &bits) || bits > 128) return false;
  if (!network.contains(':')) bits += 96;
  const auto prefix = [bits](const ip::address_v6& of) {
    return ip::network_v6(of, static_cast<uint16_t>(bits)).network();
  };
  return bits <= 128 && prefix(address) == prefix(*first);
}

// Checks one entry of NO_PROXY. Both are in lower case.
bool is_excepted(const std::string& entry, const std::string& host, uint16_t port) {
  if (entry == "*") return true;
  const auto address = as_v6(host);
  if (entry.contains('/')) return address && is_in_network(*address, entry);
  const Url url = split_url(entry);
  const HostPort wanted{url.hostname(), url.port()};
  if (wanted.host.empty() || (!wanted.port.empty() && wanted.port != std::to_string(port))) return false;
  if (address) return as_v6(wanted.host) == address;
  // A leading dot excludes the domain itself.
  const std::string domain = wanted.host.starts_with("*.") ? wanted.host.substr(1) : wanted.host;
  return host == domain || host.ends_with(domain.starts_with('.') ? domain : '.' + domain);
}

std::optional<HttpsProxy> parse_proxy(std::string_view text) {
  constexpr uint16_t kHttpPort = 80;
  // Passwords often contain these characters unescaped.
  const size_t host = text.rfind('@') + 1;
  const Url url = split_url(
      absl::StrReplaceAll(std::string(text.substr(0, host)), {{"#", "%23"}, {"?", "%3F"}}).append(text.substr(host)));
  const std::optional<uint16_t> port = url.port_number(kHttpPort);
  if (url.hostname().empty() || !port) return std::nullopt;
  HttpsProxy proxy;
  proxy.is_plain_http = url.scheme.empty() || url.scheme == "http";
  if (!url.user.empty())
    proxy.credentials = percent_decode(url.user.substr(0, url.user.size() - 1)) + (url.user.contains(':') ? "" : ":");
  proxy.host = url.hostname();
  proxy.port = *port;
  return proxy;
}

std::string_view variable(const char* upper, const char* lower) {
  for (const char* name : {upper, lower})
    if (const char* value = std::getenv(name); value != nullptr && *value != 0) return value;
  return {};
}

}  // namespace

std::string HttpsProxy::connect_request(std::string_view host_and_port) const {
  const std::string login =
      credentials.empty() ? "" : fmt::format("Proxy-Authorization: Basic {}\r\n", absl::Base64Escape(credentials));
  return fmt::format("CONNECT {0} HTTP/1.1\r\nHost: {0}\r\n{1}\r\n", host_and_port, login);
}

std::optional<HttpsProxy> find_https_proxy(std::string_view url, std::string_view exceptions, const std::string& host,
                                           uint16_t port) {
  if (url.empty()) return std::nullopt;
  const std::string lower = absl::AsciiStrToLower(host);
  const auto address = as_v6(lower);
  if (lower == "localhost" || (address && unmapped(*address).is_loopback())) return std::nullopt;
  const std::vector<std::string> entries = absl::StrSplit(absl::AsciiStrToLower(std::string(exceptions)), ',');
  for (const std::string& entry : entries)
    if (is_excepted(std::string(absl::StripAsciiWhitespace(entry)), lower, port)) return std::nullopt;
  return parse_proxy(url);
}

std::optional<HttpsProxy> find_https_proxy(const std::string& host, uint16_t port) {
  return find_https_proxy(variable("HTTPS_PROXY", "https_proxy"), variable("NO_PROXY", "no_proxy"), host, port);
}

}  // namespace holdfast::net
