// PeerReleases knows the oldest release of etcd in the cluster, whose rules this member follows when it applies entries
// (api/etcd_rules.h, docs/decisions/0091). Holdfast's members count as api::kOwnRelease.
//
// The release falls as soon as a connection to an older member is made, before any entry arrives on it. It rises only
// through raise(). It is committed with the entries, so a restart applies them by the same rules.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <set>

#include "api/etcd_rules.h"
#include "backend/backend.h"
#include "base/mutex.h"
#include "base/types.h"
#include "membership/cluster.h"

namespace holdfast::apply {

class PeerReleases {
 public:
  explicit PeerReleases(MemberId self) : self_(self) {}

  // --- any thread ---

  api::Release oldest() const { return oldest_.load(std::memory_order_acquire); }
  // Returns a member that runs oldest(); 0 if none was seen since the start.
  MemberId oldest_member() const;
  void observe(MemberId member, api::Release release);
  // Returns the oldest release that the members run now; nothing unless all were seen since the start.
  std::optional<api::Release> oldest_present(const membership::RaftCluster& cluster) const;
  // Sets oldest() to `release` if that is still oldest_present(). This member must have applied all entries that were
  // committed when that was first so.
  void raise(const membership::RaftCluster& cluster, api::Release release);

  // --- apply owner only ---

  // The learners that old releases take for voters, because their URLs were updated (VD-45).
  std::set<MemberId>& mistaken_learners() { return mistaken_learners_; }
  // Adds what a backend has stored. That of a received snapshot has nothing.
  void load(backend::ReadView& view);
  // Stores the state if it has changed.
  void save(backend::Backend& backend);

 private:
  std::optional<api::Release> oldest_of(const membership::RaftCluster& cluster) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const MemberId self_;
  mutable Mutex mutex_;
  std::atomic<api::Release> oldest_ = api::kOwnRelease;  // written with the lock
  std::map<MemberId, api::Release> seen_ ABSL_GUARDED_BY(mutex_);
  std::set<MemberId> mistaken_learners_;
  std::string stored_;
};

}  // namespace holdfast::apply
