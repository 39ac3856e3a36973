#include "startup/forced_start.h"

#include <algorithm>
#include <set>
#include <vector>

#include "base/errors.h"
#include "cluster/desired_members.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "startup/repair_peers.h"

namespace holdfast::startup {

using Membership = cluster::RemoteCluster::Membership;

bool is_running_majority(MemberId self, const std::map<std::string, Membership>& running) {
  const auto is_running_voter = [&](const membership::MemberRecord& member) {
    return !member.is_learner && member.id != self &&
           std::ranges::any_of(member.peer_urls, [&](const std::string& url) { return running.contains(url); });
  };
  return std::ranges::any_of(running, [&](const auto& peer) {
    const std::vector<membership::MemberRecord>& members = peer.second.members;
    return 2 * std::ranges::count_if(members, is_running_voter) >
           std::ranges::count(members, false, &membership::MemberRecord::is_learner);
  });
}

env::Async<absl::StatusOr<std::string>> find_reason_not_to_force(ForcedStartParts parts) {
  const absl::StatusOr<bool> was_set =
      datadir::has_marker(parts.environment.files, parts.config, datadir::Marker::forced);
  CO_RETURN_IF_ERROR(was_set.status());
  if (*was_set)
    co_return fmt::format("it acts only once, and the last start had it too. To use it again, delete {}",
                          datadir::marker_path(parts.config, datadir::Marker::forced));
  cluster::MemberConfig unforced = parts.config;
  unforced.force_new_cluster = false;
  const absl::StatusOr<LocalData> local = read_local_data(parts.environment, unforced);
  if (absl::IsUnknown(local.status())) co_return local.status();
  if (!local.ok()) co_return "";  // there is no WAL, or opening will refuse it

  // The peers may name members that have joined since this one stopped. etcd serves this route too.
  const env::Duration timeout = std::max<env::Duration>(std::chrono::seconds(2), 2 * parts.config.election_timeout());
  std::set<std::string> known(local->peer_urls.begin(), local->peer_urls.end());
  std::map<std::string, Membership> running;
  std::map<std::string, env::Pending<absl::StatusOr<Membership>>> asked;
  for (int round = 0; round < 2; ++round) {
    std::vector<std::string> urls;
    for (const std::string& url : known) {
      if (asked.contains(url)) continue;
      urls.push_back(url);
      parts.remote.get_members({url, timeout, &parts.executor}, asked[url].callback());
    }
    for (const std::string& url : urls) {
      const absl::StatusOr<Membership> response = co_await asked[url];
      if (!response.ok() || response->cluster != local->self.cluster_id) continue;
      running.emplace(url, *response);
      for (const membership::MemberRecord& member : response->members)
        if (member.id != local->self.node_id) known.insert(member.peer_urls.begin(), member.peer_urls.end());
    }
  }
  if (!is_running_majority(local->self.node_id, running)) co_return "";
  if (!local->own_urls.empty() && !cluster::overlap(local->own_urls, parts.config.advertise_peer_urls))
    co_return failed_precondition(
        "--force-new-cluster is refused, because a majority of this cluster is running. Remove the flag, or fork a "
        "separate cluster with `holdfastutl recover`");
  co_return "a majority of this cluster is running";
}

}  // namespace holdfast::startup
