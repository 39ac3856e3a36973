#include "membership/initial_cluster.h"

#include <algorithm>

#include "base/errors.h"
#include "base/log.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"

namespace holdfast::membership {

namespace {

absl::Status invalid(std::string_view text) { return make_status(absl::StatusCode::kInvalidArgument, text); }

}  // namespace

absl::StatusOr<std::vector<std::string>> parse_urls(const std::vector<std::string>& urls) {
  if (urls.empty()) return invalid("no valid URLs given");
  std::vector<std::string> parsed;
  for (const std::string& url : urls) {
    const std::string_view text = trim(url);
    const absl::StatusOr<Url> valid = parse_member_url(text);
    RETURN_IF_ERROR(valid.status());
    parsed.push_back(valid->scheme + std::string(text.substr(valid->scheme.size())));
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

absl::StatusOr<std::vector<MemberRecord>> bootstrap_members(const InitialCluster& cluster, std::string_view token) {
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

ClusterId bootstrap_cluster_id(const std::vector<MemberRecord>& members) {
  std::vector<MemberId> ids;
  ids.reserve(members.size());
  for (const MemberRecord& member : members) ids.push_back(member.id);
  return cluster_id(std::move(ids));
}

std::vector<raft::Entry> bootstrap_entries(std::vector<MemberRecord> members) {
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
