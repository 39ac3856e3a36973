#include "net/https_proxy.h"

#include <algorithm>
#include <boost/asio/ip/network_v6.hpp>
#include <cstdlib>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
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

struct HostAndPort {
  std::string host;
  std::string port;  // may be empty
};

HostAndPort split_port(const std::string& text) {
  const size_t colon = text.rfind(':');
  const bool has_port = colon != std::string::npos && !text.ends_with(']') && !as_v6(text);
  HostAndPort parts{has_port ? text.substr(0, colon) : text, has_port ? text.substr(colon + 1) : ""};
  if (parts.host.starts_with('[') && parts.host.ends_with(']'))
    parts.host = parts.host.substr(1, parts.host.size() - 2);
  return parts;
}

bool is_in_network(const ip::address_v6& address, const std::string& network) {
  const size_t slash = network.find('/');
  const auto first = as_v6(network.substr(0, slash));
  uint32_t bits = 0;
  if (!first || !absl::SimpleAtoi(network.substr(slash + 1), &bits) || bits > 128) return false;
  if (network.find(':') == std::string::npos) bits += 96;
  const auto prefix = [bits](const ip::address_v6& of) {
    return ip::network_v6(of, static_cast<uint16_t>(bits)).network();
  };
  return bits <= 128 && prefix(address) == prefix(*first);
}

// Checks one entry of NO_PROXY. Both are in lower case.
bool is_excepted(const std::string& entry, const std::string& host, uint16_t port) {
  if (entry == "*") return true;
  const auto address = as_v6(host);
  if (entry.find('/') != std::string::npos) return address && is_in_network(*address, entry);
  const HostAndPort wanted = split_port(entry);
  if (wanted.host.empty() || (!wanted.port.empty() && wanted.port != std::to_string(port))) return false;
  if (address) return as_v6(wanted.host) == address;
  // A leading dot leaves out the domain itself.
  const std::string domain = wanted.host.starts_with("*.") ? wanted.host.substr(1) : wanted.host;
  return host == domain || host.ends_with(domain.starts_with('.') ? domain : '.' + domain);
}

std::string percent_decoded(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    const bool is_escape =
        text[i] == '%' && i + 2 < text.size() && absl::ascii_isxdigit(text[i + 1]) && absl::ascii_isxdigit(text[i + 2]);
    out += is_escape ? static_cast<char>(std::stoi(std::string(text.substr(i + 1, 2)), nullptr, 16)) : text[i];
    if (is_escape) i += 2;
  }
  return out;
}

std::optional<HttpsProxy> parse_proxy(std::string_view url) {
  constexpr uint32_t kHttpPort = 80;
  HttpsProxy proxy;
  if (const size_t scheme = url.find("://"); scheme != std::string_view::npos) {
    proxy.is_plain_http = absl::AsciiStrToLower(std::string(url.substr(0, scheme))) == "http";
    url.remove_prefix(scheme + 3);
  }
  url = url.substr(0, url.find('/'));
  if (const size_t at = url.rfind('@'); at != std::string_view::npos) {
    const std::string_view user = url.substr(0, at);
    proxy.credentials = percent_decoded(user) + (user.find(':') == std::string_view::npos ? ":" : "");
    url.remove_prefix(at + 1);
  }
  const HostAndPort parts = split_port(std::string(url));
  uint32_t port = kHttpPort;
  if (parts.host.empty() || (!parts.port.empty() && !absl::SimpleAtoi(parts.port, &port)) || port > UINT16_MAX)
    return std::nullopt;
  proxy.host = parts.host;
  proxy.port = static_cast<uint16_t>(port);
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
