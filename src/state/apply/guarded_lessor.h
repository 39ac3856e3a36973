// GuardedLessor wraps the Lessor in a mutex, updates its metrics and reports finished revocations. The apply owner (the
// executor that applies committed entries) changes leases and attaches keys (as mvcc's LeaseAttacher). Background jobs
// and RPCs renew and read leases on any thread. lease_of(), which every put calls, needs no lock (see lease/lessor.h).
#pragma once

#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/task.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "lease/lessor.h"
#include "mvcc/store.h"

namespace holdfast::apply {

class GuardedLessor : public mvcc::LeaseAttacher {
 public:
  GuardedLessor(lease::LessorOptions options, env::Metrics& metrics);

  // Calls `use(lessor)` with the lock held; keep it short. Any thread. But only the apply owner may call the functions
  // that change leases or keys (the first group in lease::Lessor).
  template <class Use>
  auto with(Use&& use) {
    MutexLock lock(mutex_);
    return use(lessor_);
  }
  template <class Use>
  auto with(Use&& use) const {
    MutexLock lock(mutex_);
    return use(static_cast<const lease::Lessor&>(lessor_));
  }

  // Like lease::Lessor::renew(), and counted in the metrics (MET-29). Any thread.
  lease::Lessor::Renewal renew(LeaseId id, env::Instant now);

  // Waits until an expired lease is revoked (LEA-08). Any thread. `done` runs once, as a task on `reply_on`: when the
  // lease is revoked or doesn't exist, or when this lessor isn't primary (any more). The callers are keep-alives, at
  // most one for each stream.
  enum class RevocationOutcome : uint8_t { revoked, not_primary };
  void wait_for_revocation(LeaseId id, env::Executor& reply_on, UniqueFunction<void(RevocationOutcome)> done);

  // Returns the keys attached to the lease, sorted; none if there is no such lease. Any thread.
  std::vector<std::string> keys_of(LeaseId id) const;
  // Returns a function (an api::FirstLeaseKey) that finds a lease's first key at or after `from`. Permission checks use
  // it to walk through a lease's keys. Any thread.
  auto key_finder() const {
    return [this](LeaseId id, std::string_view from) {
      return with([&](const lease::Lessor& lessor) { return lessor.first_key(id, from); });
    };
  }

  // Returns all leases as Lessor::list() does, but sorts them without holding the lock. Any thread.
  std::vector<LeaseId> list() const;
  size_t memory_bytes() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return lessor_.memory_bytes(); }  // any thread

  // --- apply owner only ---

  // Makes this lessor the primary: the leader's lessor, which expires leases. Every lease's timer restarts, with
  // `extend` added.
  void promote(env::Duration extend, env::Instant now);
  // Makes this lessor non-primary, and completes each wait_for_revocation() with `not_primary`. Call it when the member
  // loses leadership or stops.
  void demote();

  // These replace all leases. In between, attach() adds keys to the new ones, and other threads still see the old ones.
  void begin_restore(const std::vector<lease::LeaseRecord>& records);
  void finish_restore();

  absl::StatusOr<lease::LeaseRecord> grant(LeaseId id, int64_t ttl, env::Instant now);
  bool revoke(LeaseId id);
  // contains() and lease_of() take no lock, because only this thread changes the leases.
  bool contains(LeaseId id) const ABSL_NO_THREAD_SAFETY_ANALYSIS { return lessor_.contains(id); }

  void attach(LeaseId lease, std::string_view key) override;
  void detach(LeaseId lease, std::string_view key) override;
  LeaseId lease_of(std::string_view key) const override ABSL_NO_THREAD_SAFETY_ANALYSIS { return lessor_.lease_of(key); }

 private:
  struct Waiter {
    env::Executor* reply_on;
    UniqueFunction<void(RevocationOutcome)> done;
  };
  static void respond(std::vector<Waiter> waiters, RevocationOutcome fate);

  env::Counter& granted_;
  env::Counter& revoked_;
  env::Counter& renewed_;
  env::Histogram& ttls_;
  std::unique_ptr<lease::Lessor> restored_;  // null unless a restore is in progress
  mutable Mutex mutex_;                      // guards the members below; the apply owner may read lessor_ without it
  lease::Lessor lessor_ ABSL_GUARDED_BY(mutex_);
  std::map<LeaseId, std::vector<Waiter>> waiters_ ABSL_GUARDED_BY(mutex_);  // of expired leases
};

}  // namespace holdfast::apply
