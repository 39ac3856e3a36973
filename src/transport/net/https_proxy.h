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
  bool is_plain_http = true;  // false if the proxy's URL has a scheme other than http://; dial() then fails

  // Returns the CONNECT request for a tunnel to `host_and_port`.
  std::string connect_request(std::string_view host_and_port) const;
};

// `url` and `exceptions` are the values of HTTPS_PROXY and NO_PROXY. Returns the proxy for reaching `host`:`port`, or
// nothing if the connection should be direct. A `url` that can't be parsed also means a direct connection. Localhost is
// always reached directly.
std::optional<HttpsProxy> find_https_proxy(std::string_view url, std::string_view exceptions, const std::string& host,
                                           uint16_t port);
// Like the above, but reads HTTPS_PROXY and NO_PROXY from the environment. The variables' names may be in lower case.
std::optional<HttpsProxy> find_https_proxy(const std::string& host, uint16_t port);

}  // namespace holdfast::net
