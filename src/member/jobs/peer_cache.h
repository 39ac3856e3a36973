// PeerCache caches each peer's mount points, limits, clock offset and heap fragmentation. It queries a peer when the peer
// connects, and then once a minute, or every two seconds while any peer reports fragmentation. An entry remains while
// its peer is down. Thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <map>

#include "base/mutex.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

class PeerCache final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    const consensus::MemberInfo& member;
    cluster::RemoteCluster* remote;                         // may be null
    std::function<env::Instant(MemberId)> connected_since;  // zero without a connection
    // Gets the smallest limits. Those of a peer that is down count too, because it must apply what it has missed.
    std::function<void(const limits::ApplyLimits&)> publish = [](const limits::ApplyLimits&) {};
  };
  explicit PeerCache(Parts parts)
      : PeriodicJob(parts.executor, std::chrono::milliseconds(500), FirstRun::at_start), parts_(std::move(parts)) {}

  // As of the last response of a working member.
  struct Peer {
    env::MountPoints mount_points = {};
    int64_t quota = 0;  // MemberStatus::compacts_at_bytes
    uint64_t fragmented_percent = 0;
    bool compares_hashes = false;
    limits::ApplyLimits limits = {};
    // Its wall clock minus this member's monotonic clock, in nanoseconds. etcd doesn't tell it.
    std::optional<int64_t> clock_offset = {};
  };
  std::map<MemberId, Peer> peers() const;
  // Among the connected peers; INT64_MAX if there is none. Takes no lock.
  int64_t smallest_quota() const { return smallest_quota_.load(std::memory_order_relaxed); }
  // The highest MemberStatus::fragmented_percent among the connected peers. Takes no lock.
  uint64_t most_fragmented_percent() const { return most_fragmented_percent_.load(std::memory_order_relaxed); }
  // Queries the peers whose entries are older than `age_max`. On the executor.
  void refresh(env::Duration age_max);

 private:
  void run() override { refresh(std::chrono::seconds(most_fragmented_percent() > 0 ? 2 : 60)); }
  void query(const membership::MemberRecord& member);

  const Parts parts_;
  std::map<MemberId, env::Instant> queried_at_;  // used on the executor
  std::atomic<int64_t> smallest_quota_ = INT64_MAX;
  std::atomic<uint64_t> most_fragmented_percent_ = 0;
  mutable Mutex mutex_;
  std::map<MemberId, Peer> peers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::jobs
