#include "jobs/peer_cache.h"

#include <algorithm>

namespace holdfast::jobs {

std::map<MemberId, PeerCache::Peer> PeerCache::peers() const {
  const MutexLock lock(mutex_);
  return peers_;
}

void PeerCache::refresh(env::Duration age_max) {
  const auto cluster = parts_.member.cluster();
  int64_t smallest = INT64_MAX;
  uint64_t most_fragmented = 0;
  for (const auto& [id, member] : cluster->members()) {
    const env::Instant since = parts_.connected_since(id);
    if (id == parts_.member.member_id() || since == env::Instant()) continue;
    if (const env::Instant last = queried_at_[id]; last < since || parts_.executor.now() - last > age_max)
      query(member);
    const MutexLock lock(mutex_);
    if (!peers_.contains(id)) continue;
    if (peers_[id].quota > 0) smallest = std::min(smallest, peers_[id].quota);
    most_fragmented = std::max(most_fragmented, peers_[id].fragmented_percent);
  }
  smallest_quota_ = smallest;
  most_fragmented_percent_ = most_fragmented;
  const auto is_gone = [&](const auto& each) { return !cluster->members().contains(each.first); };
  std::erase_if(queried_at_, is_gone);
  const MutexLock lock(mutex_);
  std::erase_if(peers_, is_gone);
  limits::ApplyLimits limits;
  for (const auto& [id, peer] : peers_) limits.lower_to(peer.limits);
  parts_.publish(limits);
}

void PeerCache::query(const membership::MemberRecord& member) {
  constexpr env::Duration kTimeout = std::chrono::seconds(2);
  const env::Instant began = queried_at_[member.id] = parts_.executor.now();
  cluster::StatusSurvey{parts_.executor, parts_.remote, kTimeout}.query_members(
      {member}, [this, began, kTimeout, id = member.id](const cluster::MemberStatuses& statuses) {
        const absl::StatusOr<cluster::MemberStatus>& status = statuses.at(id);
        if (!status.ok() && !cluster::runs_etcd(status)) return;
        Peer peer;
        if (status.ok()) {
          const env::Duration took = parts_.executor.now() - began;
          if (status->id != id || !status->leader || !status->can_vote() || took > 2 * kTimeout)
            return void(queried_at_.erase(id));
          peer.mount_points = status->mount_points;
          peer.quota = static_cast<int64_t>(status->compacts_at_bytes);
          peer.fragmented_percent = status->fragmented_percent;
          peer.compares_hashes = status->compares_hashes;
          peer.limits = status->limits;
          if (status->unix_ms > 0 && status->unix_ms < INT64_MAX / 2'000'000)
            peer.clock_offset = status->unix_ms * 1'000'000 - (began + took / 2).nanoseconds;
        }
        const MutexLock lock(mutex_);
        peers_[id] = std::move(peer);
      });
}

}  // namespace holdfast::jobs
