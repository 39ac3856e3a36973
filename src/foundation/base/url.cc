#include "base/url.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>

#include "absl/strings/ascii.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast {
namespace {

absl::Status parse_failure(std::string_view text, std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("parse {}: {}", go_quote(text), why));
}

// Rejects text such as "10.0.0.1:2379", in which what precedes the colon can't be a scheme.
absl::Status check_scheme(std::string_view text) {
  const size_t colon = text.substr(0, text.find('/')).find(':');
  if (colon == std::string_view::npos) return absl::OkStatus();
  if (colon == 0) return parse_failure(text, "missing protocol scheme");
  const auto is_allowed = [](char c) { return absl::ascii_isalnum(c) || c == '+' || c == '-' || c == '.'; };
  if (absl::ascii_isalpha(text[0]) && std::ranges::all_of(text.substr(0, colon), is_allowed)) return absl::OkStatus();
  return parse_failure(text, "first path segment in URL cannot contain colon");
}

// The host must be followed by nothing or by ":digits".
absl::Status check_port(std::string_view host, std::string_view all) {
  std::string_view port;
  if (!host.empty() && host[0] == '[') {
    const size_t end = host.rfind(']');
    if (end == std::string_view::npos) return parse_failure(all, "missing ']' in host");
    port = host.substr(end + 1);
  } else if (const size_t colon = host.rfind(':'); colon != std::string_view::npos) {
    port = host.substr(colon);
  }
  const bool valid = port.empty() || (port[0] == ':' && std::all_of(port.begin() + 1, port.end(), absl::ascii_isdigit));
  if (!valid) return parse_failure(all, fmt::format("invalid port {} after host", go_quote(port)));
  return absl::OkStatus();
}

bool has_only(std::string_view text, std::string_view besides_letters_and_digits) {
  return std::ranges::all_of(text, [&](unsigned char c) {
    return c >= 0x80 || absl::ascii_isalnum(c) || besides_letters_and_digits.find(static_cast<char>(c)) != text.npos;
  });
}

bool starts_with_escape(std::string_view text) {
  return text.size() >= 3 && text[0] == '%' && hex_value(text[1]) >= 0 && hex_value(text[2]) >= 0;
}

// `text` is "host" or "host:port".
bool is_valid_host(std::string_view text) {
  constexpr std::string_view kHostCharacters = "-._~!$&'()*+,;=<>\"";
  const size_t host_end = text.starts_with('[') ? text.find(']') + 1 : std::min(text.rfind(':'), text.size());
  const std::string_view port = text.substr(host_end);
  if (!port.empty() && (port[0] != ':' || port.find_first_not_of("0123456789", 1) != port.npos)) return false;
  if (!text.starts_with('[')) {
    for (size_t i = 0; i < host_end; ++i) {
      const bool escapes_non_ascii = starts_with_escape(text.substr(i)) && hex_value(text[i + 1]) >= 8;
      if (!escapes_non_ascii && text[i] != ':' && !has_only(text.substr(i, 1), kHostCharacters)) return false;
    }
    return true;
  }
  const std::string_view inside = text.substr(1, host_end - 2);
  const size_t zone = inside.find("%25");
  in6_addr address;
  return inet_pton(AF_INET6, std::string(inside.substr(0, zone)).c_str(), &address) == 1 &&
         (zone == inside.npos || (zone + 3 < inside.size() && has_only(inside.substr(zone + 3), kHostCharacters)));
}

absl::Status check_characters(const Url& url, std::string_view text) {
  // Go doesn't decode the query, or the rest of an opaque URL such as "unix:name".
  const size_t raw_begin = text.substr(url.scheme.size()).starts_with(":/") ? text.find('?') : 0;
  const size_t raw_end = text.find('#');
  for (size_t i = 0; i < text.size(); ++i)
    if (text[i] == '%' && (i < raw_begin || i >= raw_end) && !starts_with_escape(text.substr(i)))
      return parse_failure(text, "invalid URL escape " + go_quote(text.substr(i, 3)));
  if (!std::ranges::all_of(url.user, absl::ascii_isascii) || !has_only(url.user, "-._~!$&'()*+,;=:%@"))
    return parse_failure(text, "net/url: invalid userinfo");
  return is_valid_host(url.host) ? absl::OkStatus() : parse_failure(text, "invalid character in host name");
}

void sort_and_deduplicate(std::vector<Url>& urls) {
  std::sort(urls.begin(), urls.end(), [](const Url& a, const Url& b) { return a.text() < b.text(); });
  urls.erase(std::ranges::unique(urls, {}, &Url::text).begin(), urls.end());
}

}  // namespace

std::string Url::text() const {
  const bool is_opaque = is_unix() && host.empty() && !path.empty() && path[0] != '/';  // such as "unix:name"
  return fmt::format("{}:{}{}{}", scheme, is_opaque ? "" : "//", host, path);
}

std::string Url::socket_path() const {
  const bool is_opaque = host.empty() && !path.starts_with('/');  // Go doesn't decode "unix:name"
  return is_opaque ? path : percent_decode(host + path);
}

std::string Url::hostname() const {
  const auto parts = split_host_port(host);
  std::string name = parts.ok() ? parts->host : host;
  if (name.starts_with('[') && name.ends_with(']')) name = name.substr(1, name.size() - 2);
  if (const size_t zone = name.find("%25"); zone != std::string::npos) name.erase(zone + 1, 2);
  return name;
}

std::string Url::port() const {
  const auto parts = split_host_port(host);
  return parts.ok() ? parts->port : "";
}

std::optional<uint16_t> Url::port_number(std::optional<uint16_t> if_missing) const {
  const std::string digits = port();
  const bool has_stray_colon = host.contains(':') && !host.ends_with(']');
  if (digits.empty()) return has_stray_colon && !split_host_port(host).ok() ? std::nullopt : if_missing;
  uint16_t number = 0;
  const auto [end, failure] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  return failure == std::errc() && end == digits.data() + digits.size() ? std::optional(number) : std::nullopt;
}

Url split_url(std::string_view text) {
  Url url;
  if (const size_t colon = text.substr(0, text.find('/')).find(':'); colon != std::string_view::npos && colon != 0) {
    url.scheme = ascii_lower(text.substr(0, colon));
    if (text.substr(colon).starts_with("://")) {
      text.remove_prefix(colon + 3);
    } else if (url.is_unix()) {
      url.path = text.substr(colon + 1);
      return url;
    } else {
      url.scheme.clear();
    }
  }
  const std::string_view authority = text.substr(0, text.find_first_of("/?#"));
  url.user = authority.substr(0, authority.rfind('@') + 1);
  url.host = authority.substr(url.user.size());
  url.path = text.substr(authority.size());
  return url;
}

namespace {

absl::StatusOr<Url> parse_like_etcd(std::string_view text) {
  if (std::ranges::any_of(text, absl::ascii_iscntrl))
    return parse_failure(text, "net/url: invalid control character in URL");
  RETURN_IF_ERROR(check_scheme(text));
  Url url = split_url(text);
  if (!url.is_http() && !url.is_unix())
    return invalid_argument(fmt::format("URL scheme must be http, https, unix, or unixs: {}", text));
  RETURN_IF_ERROR(check_port(url.host, text));
  if (url.is_http() && !split_host_port(url.host).ok())
    return invalid_argument(fmt::format("URL address does not have the form \"host:port\": {}", text));
  if (url.is_http() && url.path.starts_with('/'))
    return invalid_argument(fmt::format("URL must not contain a path: {}", text));
  RETURN_IF_ERROR(check_characters(url, text));
  return url;
}

// etcd's errors repeat the URL, and parts of it.
absl::Status without_secrets(const absl::Status& error, std::string_view text) {
  const std::string shown = without_url_secrets(text);
  if (shown == text) return error;
  return invalid_argument(
      fmt::format("invalid URL {}: expected scheme://host:port, without a user or parameters", go_quote(shown)));
}

}  // namespace

absl::StatusOr<Url> parse_member_url(std::string_view text) {
  absl::StatusOr<Url> url = parse_like_etcd(text);
  if (!url.ok()) return without_secrets(url.status(), text);
  return url;
}

// A password may contain any character unescaped, even '/', ',' and '?', so this hides too much rather than too little.
std::string without_url_secrets(std::string_view text) {
  constexpr std::string_view kHidden = "(secret)", kSeparator = "://";
  std::string shown;
  for (bool has_scheme = false;; has_scheme = true) {
    const std::string_view part = text.substr(0, text.find(kSeparator));
    text.remove_prefix(part.size());
    const size_t parameters = has_scheme ? part.find_first_of("?#&;") : std::string_view::npos, at = part.rfind('@');
    const bool may_have_user =
        has_scheme ? !part.starts_with('/') && !shown.ends_with("unix://") && !shown.ends_with("unixs://")
                   : part.find(':') < std::min(at, part.find('/')) && !part.starts_with("unix");
    const bool has_user = may_have_user && at != std::string_view::npos;
    if (has_user && parameters < at) return shown.append(kHidden);
    const size_t begin = has_user ? at : 0;
    if (has_user) shown += kHidden;
    if (parameters != std::string_view::npos)
      return shown.append(part.substr(begin, parameters + 1 - begin)).append(kHidden);
    shown += part.substr(begin);
    if (text.empty()) return shown;
    shown += kSeparator;
    text.remove_prefix(kSeparator.size());
  }
}

std::string percent_decode(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const bool is_escape = starts_with_escape(text);
    out += is_escape ? static_cast<char>(hex_value(text[1]) * 16 + hex_value(text[2])) : text[0];
    text.remove_prefix(is_escape ? 3 : 1);
  }
  return out;
}

absl::StatusOr<HostPort> split_host_port(std::string_view text) {
  const auto failure = [&](std::string_view why) {
    return absl::InvalidArgumentError(fmt::format("address {}: {}", text, why));
  };
  const size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return failure("missing port in address");
  std::string_view host;
  if (text[0] == '[') {
    const size_t end = text.find(']');
    if (end == std::string_view::npos) return failure("missing ']' in address");
    if (end + 1 == text.size()) return failure("missing port in address");
    if (end + 1 != colon)
      return failure(text[end + 1] == ':' ? "too many colons in address" : "missing port in address");
    host = text.substr(1, end - 1);
    if (host.contains('[')) return failure("unexpected '[' in address");
  } else {
    host = text.substr(0, colon);
    if (host.contains(':')) return failure("too many colons in address");
    if (host.contains('[')) return failure("unexpected '[' in address");
    if (text.contains(']')) return failure("unexpected ']' in address");
  }
  return HostPort{std::string(host), std::string(text.substr(colon + 1))};
}

bool is_ip_address(std::string_view text) {
  unsigned char buffer[16];
  const std::string terminated(text);
  return inet_pton(AF_INET, terminated.c_str(), buffer) == 1 || inet_pton(AF_INET6, terminated.c_str(), buffer) == 1;
}

bool is_loopback_host(std::string_view host) {
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const std::string text = ascii_lower(host);
  in6_addr address{};
  if (inet_pton(AF_INET, text.c_str(), address.s6_addr) == 1) return address.s6_addr[0] == IN_LOOPBACKNET;
  if (inet_pton(AF_INET6, text.c_str(), &address) != 1) return text == "localhost";
  return IN6_IS_ADDR_V4MAPPED(&address) ? address.s6_addr[12] == IN_LOOPBACKNET : IN6_IS_ADDR_LOOPBACK(&address);
}

absl::StatusOr<std::vector<Url>> parse_urls(std::string_view list) {
  const std::string_view whole = list;
  std::vector<Url> urls;
  while (true) {
    const size_t comma = list.find(',');
    auto url = parse_like_etcd(trim(list.substr(0, comma)));
    if (!url.ok()) return without_secrets(url.status(), whole);
    urls.push_back(*std::move(url));
    if (comma == std::string_view::npos) break;
    list.remove_prefix(comma + 1);
  }
  sort_and_deduplicate(urls);
  return urls;
}

std::vector<std::string> url_texts(const std::vector<Url>& urls) {
  std::vector<std::string> texts;
  texts.reserve(urls.size());
  for (const Url& url : urls) texts.push_back(url.text());
  return texts;
}

std::string join_urls(const std::vector<Url>& urls) { return fmt::format("{}", fmt::join(url_texts(urls), ",")); }

}  // namespace holdfast
