#include "membership/initial_cluster.h"

#include <arpa/inet.h>

#include <algorithm>
#include <cctype>

#include "base/errors.h"
#include "base/log.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::membership {

namespace {

absl::Status invalid(std::string_view text) { return make_status(absl::StatusCode::kInvalidArgument, text); }

// Like Go's net.SplitHostPort: one colon outside of brackets.
bool is_host_and_port(std::string_view text) {
  const size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return false;
  const std::string_view host = text.substr(0, colon);
  if (host.starts_with('[')) return host.find(']') == host.size() - 1;
  return host.find_first_of(":[]") == std::string_view::npos &&
         text.substr(colon).find_first_of("[]") == std::string_view::npos;
}

// Returns the scheme in lower case, as Go prints it.
std::string scheme_of(std::string_view url) {
  const size_t end = url.find(':');
  return ascii_lower(url.substr(0, end == std::string_view::npos ? 0 : end));
}

bool has_only(std::string_view text, std::string_view besides_letters_and_digits) {
  return std::ranges::all_of(text, [&](unsigned char c) {
    return c >= 0x80 || std::isalnum(c) != 0 || besides_letters_and_digits.find(static_cast<char>(c)) != text.npos;
  });
}

// `text` is "host" or "host:port".
bool is_valid_host(std::string_view text) {
  constexpr std::string_view kHostCharacters = "-._~!$&'()*+,;=<>\"";
  const size_t host_end = text.starts_with('[') ? text.find(']') + 1 : std::min(text.find(':'), text.size());
  const std::string_view port = text.substr(host_end);
  if (!port.empty() && (port[0] != ':' || port.find_first_not_of("0123456789", 1) != port.npos)) return false;
  if (!text.starts_with('[')) return has_only(text.substr(0, host_end), kHostCharacters);
  const std::string_view inside = text.substr(1, host_end - 2);
  const size_t zone = inside.find("%25");
  in6_addr address;
  return inet_pton(AF_INET6, std::string(inside.substr(0, zone)).c_str(), &address) == 1 &&
         (zone == inside.npos || (zone + 3 < inside.size() && has_only(inside.substr(zone + 3), kHostCharacters)));
}

// Returns false if Go's url.Parse may fail. Members of etcd end when they apply such a URL, and again at each start.
bool is_parsed_by_go(std::string_view url) {
  for (size_t i = 0; i < url.size(); ++i) {
    const auto is_hex = [&](size_t at) { return at < url.size() && std::isxdigit(static_cast<uint8_t>(url[at])) != 0; };
    if (static_cast<uint8_t>(url[i]) < 0x20 || url[i] == 0x7f) return false;
    if (url[i] == '%' && !(is_hex(i + 1) && is_hex(i + 2))) return false;
  }
  url.remove_prefix(url.find(':') + 1);
  if (!url.starts_with("//")) return true;
  const std::string_view authority = url.substr(2, url.find_first_of("/?#", 2) - 2);
  const std::string_view user = authority.substr(0, authority.rfind('@') + 1);
  return std::ranges::all_of(user, [](unsigned char c) { return c < 0x80; }) && has_only(user, "-._~!$&'()*+,;=:%@") &&
         is_valid_host(authority.substr(user.size()));
}

absl::Status check_url_form(std::string_view url) {
  const std::string scheme = scheme_of(url);
  if (scheme == "unix" || scheme == "unixs") return absl::OkStatus();
  if (scheme != "http" && scheme != "https")
    return invalid(fmt::format("URL scheme must be http, https, unix, or unixs: {}", url));
  std::string_view rest = url.substr(scheme.size() + 1);
  std::string_view host;
  if (rest.starts_with("//")) {
    rest.remove_prefix(2);
    host = rest.substr(0, rest.find_first_of("/?#"));
    rest.remove_prefix(host.size());
    if (const size_t at = host.rfind('@'); at != std::string_view::npos) host.remove_prefix(at + 1);
  }
  if (!is_host_and_port(host)) return invalid(fmt::format("URL address does not have the form \"host:port\": {}", url));
  const std::string_view port = host.substr(host.rfind(':') + 1);
  if (port.find_first_not_of("0123456789") != std::string_view::npos)
    return invalid(fmt::format("parse \"{}\": invalid port \":{}\" after host", url, port));
  if (rest.starts_with('/')) return invalid(fmt::format("URL must not contain a path: {}", url));
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::vector<std::string>> parse_urls(const std::vector<std::string>& urls) {
  if (urls.empty()) return invalid("no valid URLs given");
  std::vector<std::string> parsed;
  for (const std::string& url : urls) {
    const std::string_view text = trim(url);
    RETURN_IF_ERROR(check_url_form(text));
    if (!is_parsed_by_go(text)) return invalid(fmt::format("parse {}: invalid host or character", go_quote(text)));
    const std::string scheme = scheme_of(text);
    parsed.push_back(scheme + std::string(text.substr(scheme.size())));
  }
  std::sort(parsed.begin(), parsed.end());
  return parsed;
}

absl::StatusOr<InitialCluster> parse_initial_cluster(std::string_view text) {
  std::map<std::string, std::vector<std::string>> raw;
  while (!text.empty()) {
    const size_t comma = text.find(',');
    const std::string_view pair = text.substr(0, comma);
    text.remove_prefix(comma == std::string_view::npos ? text.size() : comma + 1);
    if (pair.empty()) continue;
    const size_t equals = pair.find('=');
    raw[std::string(pair.substr(0, equals))].emplace_back(equals == std::string_view::npos ? std::string_view()
                                                                                           : pair.substr(equals + 1));
  }
  InitialCluster cluster;
  for (const auto& [name, urls] : raw) {
    auto parsed = parse_urls(urls);
    if (!parsed.ok()) return parsed.status();
    cluster[name] = *std::move(parsed);
  }
  return cluster;
}

std::string to_string(const InitialCluster& cluster) {
  std::vector<std::string> pairs;
  for (const auto& [name, urls] : cluster)
    for (const std::string& url : urls) pairs.push_back(fmt::format("{}={}", name, url));
  std::sort(pairs.begin(), pairs.end());
  return fmt::format("{}", fmt::join(pairs, ","));
}

absl::StatusOr<std::vector<MemberRecord>> founding_members(const InitialCluster& cluster, std::string_view token) {
  std::map<MemberId, MemberRecord> by_id;
  for (const auto& [name, urls] : cluster) {
    MemberRecord member{.id = member_id(urls, token), .peer_urls = urls, .name = name};
    if (!member.id) return invalid("cannot use 0 as member id");
    if (auto it = by_id.find(member.id); it != by_id.end())
      return invalid(fmt::format("member exists with identical ID {} ({} and {})", hex_id(member.id.value),
                                 it->second.name, name));
    by_id[member.id] = std::move(member);
  }
  std::vector<MemberRecord> members;
  for (auto& [id, member] : by_id) members.push_back(std::move(member));
  return members;
}

ClusterId founded_cluster_id(const std::vector<MemberRecord>& members) {
  std::vector<MemberId> ids;
  ids.reserve(members.size());
  for (const MemberRecord& member : members) ids.push_back(member.id);
  return cluster_id(std::move(ids));
}

std::vector<raft::Entry> founding_entries(std::vector<MemberRecord> members) {
  std::ranges::sort(members, {}, &MemberRecord::id);
  std::vector<raft::Entry> entries;
  for (const MemberRecord& member : members) {
    raft::Entry& entry = entries.emplace_back(
        raft::conf_change_entry(raft::ConfChange{.node_id = member.id, .context = SharedBytes(to_json(member))}));
    entry.term = Term(1);
    entry.index = Index(entries.size());
  }
  return entries;
}

}  // namespace holdfast::membership
