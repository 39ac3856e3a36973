// Dials other members: parses and picks their URLs, and creates the HTTP clients.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "http/http_client.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

// Parses peer URLs and picks the URL to dial for each member (RAFT-13; etcd rafthttp/urlpick.go).
struct DialAddress {
  std::string url;   // as given
  std::string host;  // with the port, for the Host field: "10.0.0.1:2380"
  std::string name;  // without port and brackets
  uint16_t port = 0;
  std::string unix_path;  // path of a unix socket, instead of name and port
  bool tls = false;

  bool operator==(const DialAddress&) const = default;
};

// Parses "http://host:port" or "https://host:port", as membership validates them. For unix:// and unixs://, host, port
// and path together are the path of the socket file (TLS-09). Returns nothing if the URL can't be dialled.
std::optional<DialAddress> parse_address(std::string_view url);

// Picks the URL to dial. pick() returns the same URL until unreachable() reports it; then the next one is used. Not
// thread-safe.
class UrlPicker {
 public:
  explicit UrlPicker(const std::vector<std::string>& urls) { update(urls); }
  void update(const std::vector<std::string>& urls);
  // Returns nothing if the member has no URL that can be dialled.
  std::optional<DialAddress> pick() const;
  void unreachable(const DialAddress& address);

 private:
  std::vector<DialAddress> addresses_;
  size_t picked_ = 0;
};

// Creates and destroys the HTTP clients that dial a peer's URL, with the transport's timeouts and certificates.

// Limit for a peer's response that is buffered as a whole: an error text or a few fields.
inline constexpr size_t kResponseBytesMax = 64 * 1024;

// Returns a client with one connection, which the first request opens.
std::unique_ptr<http::HttpClient> make_client(net::IoThread& thread, const TransportSettings& settings,
                                              const DialAddress& address, size_t response_bytes_max);
// Like make_client(), for Raft traffic, which any other member or cluster refuses. So while DNS is down, this client
// keeps trying the peer's last good address.
std::unique_ptr<http::HttpClient> make_raft_client(net::IoThread& thread, const TransportSettings& settings,
                                                   const DialAddress& address);

// Destroys `client` in a task on `thread`, so it is safe to call this from one of the client's callbacks. Callbacks may
// still run until then: they must check whether their owner has given up the client.
void dispose(net::IoThread& thread, std::unique_ptr<http::HttpClient> client);

}  // namespace holdfast::peer
