// PeerReleases tracks the oldest etcd release in the cluster, whose behaviour this member matches when it applies
// entries (api/etcd_rules.h, docs/decisions/0091). Holdfast members count as api::kOwnRelease.
//
// It learns the release when a connection is made, before any entry arrives on it: directly from etcd members, or else
// from the release that another Holdfast member matches. The release also advances with the cluster's version, at the
// same entry on all members, and through raise() when no etcd member is left. It is stored in the same backend commit
// as the applied entries.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "api/etcd_rules.h"
#include "apply/alarm_store.h"
#include "backend/backend.h"
#include "base/mutex.h"
#include "base/types.h"
#include "membership/cluster.h"

namespace holdfast::apply {

// The key in Bucket::local for the IDs of PeerReleases::mistaken_learners, each as 8 bytes, big-endian.
inline constexpr std::string_view kMistakenLearnersKey = "mistakenLearners";

class PeerReleases {
 public:
  explicit PeerReleases(MemberId self) : self_(self) {}

  // --- any thread ---

  api::Release oldest() const { return oldest_.load(std::memory_order_acquire); }
  // Returns the oldest release whose rules another member may follow, because it is behind or has seen other peers.
  api::Release oldest_possible() const { return oldest_possible_.load(std::memory_order_acquire); }
  // Returns a member that runs oldest(); 0 if none was seen since the start.
  MemberId oldest_member() const;
  // `followed` is the oldest() of a Holdfast member.
  void observe(MemberId member, api::Release release, std::optional<api::Release> followed);
  // The member's process has exited. May be called repeatedly.
  void on_gone(MemberId member);
  // Returns the oldest release that the members run now; nothing unless all were seen since the start.
  std::optional<api::Release> oldest_present(const membership::RaftCluster& cluster) const;
  // Sets oldest() to `release` if that is still oldest_present(). This member must have applied all entries that were
  // committed when oldest_present() first returned it.
  void raise(const membership::RaftCluster& cluster, api::Release release);

  // Sets oldest(), for the replay of entries whose rules were recorded.
  void follow(api::Release release);

  // --- apply owner only ---

  void set_cluster_version(const std::optional<membership::Version>& version);
  // Loads what a backend has stored. After a received snapshot, the release stays.
  void load(backend::ReadView& view);
  // Stores what has changed.
  void save(backend::Backend& backend);

  // The learners that old releases mistake for voters, because their URLs were updated (VD-45).
  std::set<MemberId> mistaken_learners;
  // The type whose first alarm was raised last, or `none` if a type's last alarm was cleared after that. etcd 3.5
  // checks this instead of the alarms (VD-43, VD-44), until it restarts or installs a snapshot. So it is empty after
  // either event, on this member or on the last etcd member. Any thread.
  std::atomic<std::optional<AlarmType>> last_alarm;

 private:
  std::optional<api::Release> oldest_of(const membership::RaftCluster& cluster) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::optional<api::Release> oldest_etcd() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void set_oldest(api::Release release) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const MemberId self_;
  mutable Mutex mutex_;
  std::atomic<api::Release> oldest_ = api::kOwnRelease, oldest_possible_ = api::kOwnRelease;  // written with the lock
  std::optional<uint16_t> cluster_minor_ ABSL_GUARDED_BY(mutex_);
  std::map<MemberId, api::Release> seen_ ABSL_GUARDED_BY(mutex_);
  std::set<MemberId> running_etcds_ ABSL_GUARDED_BY(mutex_);
  std::string stored_release_, stored_learners_;
};

}  // namespace holdfast::apply
