// PeerReleases tracks the oldest etcd release in the cluster, whose behaviour this member matches when it applies
// entries (api/etcd_rules.h, docs/decisions/0091). Holdfast members count as api::kOwnRelease, the etcd release that
// Holdfast implements. The "apply owner" below is the executor that applies committed entries.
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

  // Returns the release whose behaviour this member matches now.
  api::Release oldest() const { return oldest_.load(std::memory_order_acquire); }
  // Returns a lower bound for the release that any member may be matching: other members may lag, or have seen other
  // peers. For example, it is 3.5.0 while the cluster version is 3.5.
  api::Release oldest_possible() const { return oldest_possible_.load(std::memory_order_acquire); }
  // Returns a member that runs oldest(); 0 if none was seen since the start.
  MemberId oldest_member() const;
  // Records that the peer `member` runs `release`, and updates oldest(). If the peer is a Holdfast member, `followed`
  // is its own oldest(), which this member adopts if it knows of no older etcd member itself.
  void observe(MemberId member, api::Release release, std::optional<api::Release> followed);
  // Records that the member's process has exited. If it was the last running etcd member, resets `last_alarm`. May be
  // called repeatedly.
  void on_gone(MemberId member);
  // Returns the oldest release that the current members of `cluster` run. Returns nothing unless observe() has been
  // called for every other member since this process started.
  std::optional<api::Release> oldest_present(const membership::RaftCluster& cluster) const;
  // False if all other members of `cluster` were last seen running Holdfast.
  bool may_have_etcd(const membership::RaftCluster& cluster) const;
  // Advances oldest() to `release` after older members have left. Does nothing unless oldest_present() still returns
  // `release`. This member must have applied all entries that were committed when oldest_present() first returned it.
  void raise(const membership::RaftCluster& cluster, api::Release release);

  // Sets oldest() unconditionally. A restore from backup uses it to replay each entry with the behaviour that the entry
  // was originally applied with.
  void follow(api::Release release);

  // --- apply owner only ---

  void set_cluster_version(const std::optional<membership::Version>& version);
  // Loads the stored release and `mistaken_learners`, at startup or after a received snapshot. It can only lower
  // oldest(), and leaves it unchanged if the backend stores no release.
  void load(backend::ReadView& view);
  // Writes oldest() and `mistaken_learners` to the backend, if they have changed.
  void save(backend::Backend& backend);

  // The learners that old releases mistake for voters, because their URLs were updated (VD-45).
  std::set<MemberId> mistaken_learners;
  // Reproduces a quirk of etcd 3.5, which enforces only the alarm type that became active most recently (VD-43, VD-44).
  // Set to a type when the first alarm of that type is raised, and to `none` (no alarm is enforced) when the last alarm
  // of either type is cleared. std::nullopt means that all active alarms are enforced, as in etcd after a restart or
  // snapshot. It is reset to std::nullopt by load(), and when the last etcd member exits. Any thread.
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
  std::set<MemberId> holdfasts_ ABSL_GUARDED_BY(mutex_);
  std::string stored_release_, stored_learners_;
};

}  // namespace holdfast::apply
