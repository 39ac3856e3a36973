// Parses the URLs in etcd's flags: http, https, unix and unixs. Validation and error texts are those of etcd
// (client/pkg/types/urls.go) and of Go's net/url. Also parses "name=url" lists, splits "host:port" and recognises IP
// addresses. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::config {

struct Url {
  std::string scheme;  // lower case
  std::string host;    // "host:port", IPv6 in brackets; for unix sockets the text up to the first '/'
  std::string path;    // unix sockets only

  std::string text() const;  // as Go prints it
  bool is_unix() const { return scheme == "unix" || scheme == "unixs"; }
  bool is_tls() const { return scheme == "https" || scheme == "unixs"; }
  // Path of a unix URL's socket file: host and path joined, as in etcd (TLS-09).
  std::string socket_path() const { return host + path; }
  std::string hostname() const;  // without port and brackets
  std::string port() const;

  bool operator==(const Url&) const = default;
};

struct HostPort {
  std::string host;
  std::string port;
};
// Splits "host:port" or "[v6]:port". Like Go's net.SplitHostPort, with its error texts.
absl::StatusOr<HostPort> split_host_port(std::string_view text);
bool is_ip_address(std::string_view text);
// True for "localhost" in any case, and for the addresses in 127.0.0.0/8 and ::1, with or without brackets.
bool is_loopback_host(std::string_view host);

// Parses a comma-separated list. Trims spaces, sorts by text and removes duplicates (FLG-09). Returns InvalidArgument
// with etcd's text on error.
absl::StatusOr<std::vector<Url>> parse_urls(std::string_view list);
std::string join_urls(const std::vector<Url>& urls);
std::vector<std::string> url_texts(const std::vector<Url>& urls);

// Parses "name=url,name=url" into URLs grouped by name, both sorted (etcd: NewURLsMap).
using NamedUrls = std::vector<std::pair<std::string, std::vector<Url>>>;
absl::StatusOr<NamedUrls> parse_named_urls(std::string_view list);

}  // namespace holdfast::config
