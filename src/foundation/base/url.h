// Parses URLs and network addresses. Validation and error texts match etcd and Go's net/url (FLG-09). All functions are
// pure. tools/tidy rejects other URL parsers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast {

// The parts of "scheme://user@host/path", still percent-encoded.
struct Url {
  std::string scheme;     // lower case; empty if there is none
  std::string host;       // with the port, IPv6 in brackets; for Unix sockets, the text up to the first '/'
  std::string path;       // including a query and a fragment
  std::string user = {};  // "name:password@", or empty

  std::string text() const;  // without the user
  bool is_unix() const { return scheme == "unix" || scheme == "unixs"; }
  bool is_http() const { return scheme == "http" || scheme == "https"; }
  bool is_tls() const { return scheme == "https" || scheme == "unixs"; }
  // The path of a Unix socket: host and path joined and decoded, as in etcd (TLS-09).
  std::string socket_path() const;
  // The host as a resolver expects it: "[fe80::1%25eth0]:2380" gives "fe80::1%eth0".
  std::string hostname() const;
  std::string port() const;  // empty if there is none
  // Returns `if_missing` without a port, and nullopt for a port that isn't a number up to 65535.
  std::optional<uint16_t> port_number(std::optional<uint16_t> if_missing = std::nullopt) const;

  bool operator==(const Url&) const = default;
};

// Splits a URL without validating it. Also accepts "host", "host:port" and "unix:path".
Url split_url(std::string_view text);

// Parses a member's peer or client URL: http[s]://host:port or a Unix socket. Errors: InvalidArgument (etcd's text,
// unless that would repeat a secret).
// It rejects every URL that Go can't parse, because an etcd member that applies such a URL exits, and can't restart.
absl::StatusOr<Url> parse_member_url(std::string_view text);

// Decodes escapes such as "%20". Malformed escapes stay as they are.
std::string percent_decode(std::string_view text);

// Replaces the user, the password and the parameters of each URL in `text` with "(secret)". The URLs needn't be valid.
std::string without_url_secrets(std::string_view text);

struct HostPort {
  std::string host;
  std::string port;
};
// Splits "host:port" or "[v6]:port". Like Go's net.SplitHostPort, with its error texts.
absl::StatusOr<HostPort> split_host_port(std::string_view text);
bool is_ip_address(std::string_view text);
// True for "localhost" in any case, and for the addresses in 127.0.0.0/8 and ::1, with or without brackets.
bool is_loopback_host(std::string_view host);

// Parses a comma-separated list of member URLs. Trims spaces, sorts by text and removes duplicates (FLG-09).
// Returns InvalidArgument with etcd's text on error.
absl::StatusOr<std::vector<Url>> parse_urls(std::string_view list);
std::string join_urls(const std::vector<Url>& urls);
std::vector<std::string> url_texts(const std::vector<Url>& urls);

}  // namespace holdfast
