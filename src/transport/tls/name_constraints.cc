#include "tls/name_constraints.h"

#include <algorithm>
#include <optional>
#include <string>

#include "absl/strings/ascii.h"
#include "base/text.h"
#include "base/url.h"

namespace holdfast::tls {
namespace {

// True if `text` is empty, or consists of visible labels with single dots between them.
bool is_dotted(std::string_view text) {
  return !text.starts_with('.') && !text.ends_with('.') && !text.contains("..") &&
         std::ranges::all_of(text, absl::ascii_isgraph);
}

// Unlike Go, this refuses quotes and escapes, which give a mailbox several spellings.
bool is_mailbox(std::string_view text) {
  const size_t at = text.find('@');
  return at != 0 && at != text.npos && text.find_first_of("\"(),:;<>[\\]") > at && is_dotted(text.substr(0, at)) &&
         is_dotted(text.substr(at + 1));
}

// Returns the host with its port, which may be empty. Returns nothing if Go refuses the URI.
std::optional<std::string> host_of_uri(std::string_view text) {
  std::string scheme;
  if (const size_t end = text.find_first_of(":/?#"); end != text.npos && text[end] == ':') {
    scheme = ascii_lower(text.substr(0, end));
    const auto is_allowed = [](char c) { return absl::ascii_isalnum(c) || c == '+' || c == '-' || c == '.'; };
    if (!absl::ascii_isalpha(text[0]) || !std::ranges::all_of(scheme, is_allowed)) return std::nullopt;
    text.remove_prefix(end + 1);
  }
  // With the scheme "unix", parse_member_url() applies only the rules that hold for all schemes.
  const auto url =
      parse_member_url((scheme.empty() && !text.starts_with('/') ? "unix:/" : "unix:") + std::string(text));
  if (!url.ok() || !is_dotted(percent_decode(url->host))) return std::nullopt;
  const bool has_two_ports = !url->host.starts_with('[') && std::ranges::count(url->host, ':') > 1;
  if (has_two_ports && (scheme == "http" || scheme == "https")) return std::nullopt;
  return url->host;
}

// Returns the domain of a DNS name, mailbox or URI in lower case, or nothing if it has no valid one.
std::optional<std::string> domain_of(const GeneralName& name) {
  std::string domain(name.bytes);
  if (name.kind == GeneralName::email) {
    if (!is_mailbox(domain)) return std::nullopt;
    domain.erase(0, domain.find('@') + 1);
  } else if (name.kind == GeneralName::uri) {
    const std::string host = host_of_uri(domain).value_or("");
    domain = host.substr(0, host.rfind(':'));
    if (host.empty() || domain.contains(':') || holdfast::is_ip_address(domain)) return std::nullopt;
  }
  return is_dotted(domain) ? std::optional(ascii_lower(domain)) : std::nullopt;
}

bool is_in_subtree(const GeneralName& name, const std::string& domain, std::string_view subtree) {
  if (const size_t at = subtree.find('@'); name.kind == GeneralName::email && at != subtree.npos)
    return name.bytes.starts_with(subtree.substr(0, at + 1)) && domain == ascii_lower(subtree.substr(at + 1));
  const std::string wanted = ascii_lower(subtree);
  return wanted.empty() || domain == wanted || domain.ends_with(wanted.starts_with('.') ? wanted : '.' + wanted);
}

bool wildcard_covers(std::string_view domain, std::string_view host) {
  const size_t own_dot = domain.find('.'), dot = host.find('.');
  return domain.starts_with('*') && own_dot != domain.npos && dot != host.npos &&
         domain.substr(own_dot) == ascii_lower(host.substr(dot));
}

using Subtrees = std::vector<std::string_view>;  // of one kind

Subtrees subtrees_for(const GeneralName& name, const GeneralNames& all) {
  Subtrees subtrees;
  for (const GeneralName& each : all)
    if (each.kind == name.kind) subtrees.push_back(each.bytes);
  return subtrees;
}

bool allows_domain(const GeneralName& name, const Subtrees& permitted, const Subtrees& excluded) {
  const std::optional<std::string> domain = domain_of(name);
  if (!domain) return false;
  for (const std::string_view subtree : excluded) {
    const bool is_domain = name.kind != GeneralName::email || !is_mailbox(subtree);
    if (is_in_subtree(name, *domain, subtree) || (is_domain && wildcard_covers(*domain, subtree))) return false;
  }
  for (const std::string_view subtree : permitted)
    if (is_in_subtree(name, *domain, subtree)) return true;
  return permitted.empty();
}

bool is_in_subnet(std::string_view address, std::string_view subnet) {
  if (subnet.size() != 2 * address.size()) return false;
  for (size_t i = 0; i < address.size(); ++i)
    if (((address[i] ^ subnet[i]) & subnet[address.size() + i]) != 0) return false;
  return true;
}

bool is_mapped_ipv4(std::string_view address) {
  return address.starts_with(std::string_view("\0\0\0\0\0\0\0\0\0\0\xff\xff", 12));
}

bool allows_address(const GeneralName& name, const Subtrees& permitted, const Subtrees& excluded) {
  const std::string_view address = name.bytes;
  for (const std::string_view subnet : excluded)
    if (is_in_subnet(address, subnet)) return false;
  std::string_view lowest;
  bool found = permitted.empty();
  for (const std::string_view subnet : permitted) {
    if (subnet.size() != 2 * address.size()) continue;
    const std::string_view base = subnet.substr(0, address.size());
    std::string last(base);
    for (size_t i = 0; i < last.size(); ++i) last[i] |= static_cast<char>(~subnet[last.size() + i]);
    // Go treats an IPv4 address in IPv6 form partly as one family and partly as the other.
    if (is_mapped_ipv4(address) || is_mapped_ipv4(base) || is_mapped_ipv4(last)) return false;
    // For Go, a subnet with host bits, such as 10.0.0.5/8, begins at that address unless it is the lowest subnet.
    found = found || (base <= address && is_in_subnet(address, subnet));
    if (lowest.empty() || subnet < lowest) lowest = subnet;
  }
  return found || is_in_subnet(address, lowest);
}

}  // namespace

bool is_valid_name(const GeneralName& name) {
  if (name.kind == GeneralName::address) return name.bytes.size() == 4 || name.bytes.size() == 16;
  return std::ranges::all_of(name.bytes, absl::ascii_isascii) &&
         (name.kind != GeneralName::uri || host_of_uri(name.bytes));
}

bool is_valid_subtree(const GeneralName& subtree) {
  const std::string_view bytes = subtree.bytes;
  if (subtree.kind == GeneralName::address) {
    const auto bit = [&](size_t i) { return (bytes[i / 8] >> (7 - i % 8)) & 1; };
    for (size_t i = 4 * bytes.size() + 1; i < 8 * bytes.size(); ++i)
      if (bit(i) > bit(i - 1)) return false;  // the mask has a gap
    return bytes.size() == 8 || bytes.size() == 32;
  }
  if (subtree.kind == GeneralName::email && bytes.contains('@')) return is_mailbox(bytes);
  if (subtree.kind == GeneralName::uri && holdfast::is_ip_address(bytes)) return false;
  return bytes != "." && is_dotted(bytes.substr(bytes.starts_with('.') ? 1 : 0));
}

bool satisfies(const GeneralNames& names, const GeneralNames& permitted, const GeneralNames& excluded) {
  constexpr size_t kComparisonsMax = 250'000;  // limits the time that a subordinate CA can make us spend
  const size_t comparisons = names.size() * (permitted.size() + excluded.size());
  if (comparisons == 0) return true;
  return comparisons <= kComparisonsMax && std::ranges::all_of(names, [&](const GeneralName& name) {
           const auto allows = name.kind == GeneralName::address ? allows_address : allows_domain;
           return allows(name, subtrees_for(name, permitted), subtrees_for(name, excluded));
         });
}

}  // namespace holdfast::tls
