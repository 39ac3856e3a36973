#include "cluster/identity_rules.h"

#include <algorithm>

#include "cluster/desired_members.h"
#include "fmt/format.h"

namespace holdfast::cluster {

namespace {

bool share_address(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  const auto address = [](std::string_view url) { return url.substr(url.find(':') + 1); };
  return std::ranges::find_first_of(a, b, {}, address, address) != a.end();
}

bool has_member(const MemberStatus& status, MemberId id) {
  return std::ranges::count(status.members, id, &membership::MemberRecord::id) != 0;
}

}  // namespace

bool has_new_address(const StartSettings& last, const StartSettings& now) {
  const bool is_flag_removed =
      now.name == last.name && now.own_urls == std::vector<std::string>{"http://localhost:2380"};
  return !is_flag_removed && !share_address(last.own_urls, now.own_urls);
}

std::string find_foreign_setting(const StartSettings& last, const StartSettings& now,
                                 const std::vector<std::string>& stored_peers) {
  if (stored_peers.empty()) return "";  // it would contact nobody
  if (now.token != last.token && now.token != token_digest("etcd-cluster"))
    return "--initial-cluster-token has changed";
  // The first member of a cluster that has grown often lists only itself.
  if ((last.peer_urls.empty() && now.peer_urls.empty() && now.name == last.name) ||
      share_address(now.peer_urls, stored_peers) || share_address(now.peer_urls, last.peer_urls))
    return "";
  return "its list of members names none of its peers";
}

std::string find_contradiction(const MemberStatus& self, Index last, const std::set<MemberId>& pending,
                               const MemberStatus& other) {
  if (!other.is_running() || other.cluster != self.cluster || other.id == self.id) return "";
  // It is behind, or the operator has overruled it with --force-new-cluster.
  if (self.removed.contains(other.id) ||
      std::ranges::any_of(self.removed, [&](MemberId id) { return has_member(other, id); }))
    return "";
  for (const membership::MemberRecord& member : other.members)
    if (!has_member(self, member.id) && !pending.contains(member.id))
      return fmt::format("{} knows the member {:x}, which this member has never seen", other.name, member.id.value);
  if (other.applied <= last) return "";
  return fmt::format("{} has applied entry {}, but this member's log ends at {}", other.name, other.applied.value,
                     last.value);
}

bool has_superseded(const MemberStatus& other, const MemberStatus& self, const std::vector<std::string>& own_urls) {
  if (other.cluster != self.cluster || !other.removed.contains(self.id)) return false;
  const auto is_replacement = [&](const membership::MemberRecord& member) {
    return overlap(member.peer_urls, own_urls);
  };
  return std::ranges::any_of(other.members, is_replacement) ||
         (!other.wanted.empty() && !lists_any(other.wanted, own_urls));
}

std::string find_missing_volume(const env::MountPoints& now, const env::MountPoints& expected) {
  for (size_t i = 0; i < std::min(now.size(), expected.size()); ++i) {
    const std::string& path = expected[i].path;
    if (now[i].path.empty() || !path.starts_with(now[i].path)) continue;
    if (path != now[i].path || (path != "/" && now[i].source_depth > expected[i].source_depth)) return path;
  }
  return "";
}

std::string reason_to_stay(const DetachedMember& member, const MemberStatuses& others) {
  const MemberStatus& self = member.self;
  // The other data may be older, or from an earlier cluster with the same IDs.
  if (!self.is_auto) return "without automatic membership, it couldn't rejoin";
  if (const std::string path = find_missing_volume(member.found_mount_points, self.mount_points); !path.empty())
    return "it couldn't rejoin without its volume at " + path;
  size_t voters = 0, running = 0, intact = 0;
  std::string earlier;
  for (const membership::MemberRecord& each : self.members) {
    if (each.is_learner) continue;
    ++voters;
    const auto found = others.find(each.id);
    if (found == others.end()) continue;
    const absl::StatusOr<MemberStatus>& status = found->second;
    if (runs_etcd(status) ? !self.connected.contains(each.id)
                          : !status.ok() || !status->is_running() || status->id != each.id || !status->leader ||
                                !status->can_vote() || status->is_stopping)
      continue;
    ++running;
    if (!status.ok() || !(status->is_detached || status->has_corruption)) ++intact;
    if (status.ok() && status->is_detached && each.id < self.id) earlier = each.name;
  }
  // If all volumes were late, the members have bootstrapped or restored a cluster that nobody meant to create.
  if (member.found_cluster && member.found_cluster != self.cluster)
    return member.has_bootstrapped && intact == 0 ? "" : "the data there belongs to another cluster";
  if (intact == 0) return "no other voter has an intact data directory, so the open files may be the last copy";
  if (2 * running <= voters) return "the quorum needs this member";
  return earlier.empty() ? "" : earlier + " has the same problem, and restarts first";
}

}  // namespace holdfast::cluster
