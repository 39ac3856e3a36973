// find_https_proxy() chooses the HTTP proxy for a connection, by the rules of Go's golang.org/x/net/http/httpproxy
// (NET-04). Any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::net {

struct HttpsProxy {
  std::string host;  // a name, or an IP address without brackets
  uint16_t port = 0;
  std::string credentials;    // "user:password"; may be empty
  bool is_plain_http = true;  // no other kind can be used

  // Returns the CONNECT request for a tunnel to `host_and_port`.
  std::string connect_request(std::string_view host_and_port) const;
};

// `url` and `exceptions` are the values of HTTPS_PROXY and NO_PROXY. Returns nothing for a direct connection, even if
// `url` can't be parsed. Localhost is always reached directly.
std::optional<HttpsProxy> find_https_proxy(std::string_view url, std::string_view exceptions, const std::string& host,
                                           uint16_t port);
// The same with the process's environment. The variables' names may be in lower case.
std::optional<HttpsProxy> find_https_proxy(const std::string& host, uint16_t port);

}  // namespace holdfast::net
