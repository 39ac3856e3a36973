#include "apply/guarded_lessor.h"

namespace holdfast::apply {

GuardedLessor::GuardedLessor(lease::LessorOptions options, env::Metrics& metrics)
    : granted_(metrics.counter("etcd_debugging_lease_granted_total", "The total number of granted leases.")),
      revoked_(metrics.counter("etcd_debugging_lease_revoked_total", "The total number of revoked leases.")),
      renewed_(
          metrics.counter("etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader.")),
      ttls_(metrics.histogram("etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.",
                              env::exponential_buckets(1, 2, 24))),
      lessor_(options) {}

lease::Lessor::Renewal GuardedLessor::renew(LeaseId id, env::Instant now) {
  const auto renewal = with([&](lease::Lessor& lessor) { return lessor.renew(id, now); });
  if (renewal.outcome == lease::Lessor::RenewOutcome::renewed) renewed_.increment();
  return renewal;
}

void GuardedLessor::respond(std::vector<Waiter> waiters, RevocationOutcome fate) {
  for (Waiter& waiter : waiters) waiter.reply_on->post([done = std::move(waiter.done), fate]() mutable { done(fate); });
}

void GuardedLessor::wait_for_revocation(LeaseId id, env::Executor& reply_on,
                                        UniqueFunction<void(RevocationOutcome)> done) {
  std::vector<Waiter> now;
  RevocationOutcome fate = RevocationOutcome::revoked;
  {
    MutexLock lock(mutex_);
    const bool waits = lessor_.is_primary() && lessor_.contains(id);
    if (!lessor_.is_primary()) fate = RevocationOutcome::not_primary;
    (waits ? waiters_[id] : now).push_back({&reply_on, std::move(done)});
  }
  respond(std::move(now), fate);
}

std::vector<std::string> GuardedLessor::keys_of(LeaseId id) const {
  return with([id](const lease::Lessor& lessor) { return lessor.keys_of(id); });
}

std::vector<LeaseId> GuardedLessor::list() const {
  return lease::Lessor::list_of(with([](const lease::Lessor& lessor) { return lessor.expiries(); }));
}

void GuardedLessor::promote(env::Duration extend, env::Instant now) {
  with([&](lease::Lessor& lessor) { lessor.promote(extend, now); });
}

void GuardedLessor::demote() {
  std::map<LeaseId, std::vector<Waiter>> waiters;
  {
    MutexLock lock(mutex_);
    lessor_.demote();
    waiters.swap(waiters_);
  }
  for (auto& [id, of_lease] : waiters) respond(std::move(of_lease), RevocationOutcome::not_primary);
}

absl::StatusOr<lease::LeaseRecord> GuardedLessor::grant(LeaseId id, int64_t ttl, env::Instant now) {
  auto record = with([&](lease::Lessor& lessor) { return lessor.grant(id, ttl, now); });
  if (record.ok()) {
    granted_.increment();
    ttls_.observe(static_cast<double>(record->ttl));
  }
  return record;
}

bool GuardedLessor::revoke(LeaseId id) {
  std::vector<Waiter> waiters;
  {
    MutexLock lock(mutex_);
    if (!lessor_.revoke(id)) return false;
    if (auto node = waiters_.extract(id)) waiters = std::move(node.mapped());
  }
  respond(std::move(waiters), RevocationOutcome::revoked);
  revoked_.increment();
  return true;
}

void GuardedLessor::begin_restore(const std::vector<lease::LeaseRecord>& records) {
  restored_ = std::make_unique<lease::Lessor>(with([](const lease::Lessor& lessor) { return lessor.options(); }));
  restored_->restore(records);
}

void GuardedLessor::finish_restore() {
  demote();
  with([this](lease::Lessor& lessor) { lessor.swap_leases(*restored_); });
  restored_.reset();
}

void GuardedLessor::attach(LeaseId lease, std::string_view key) {
  if (restored_ != nullptr) return static_cast<void>(restored_->attach(lease, key));
  with([&](lease::Lessor& lessor) { lessor.attach(lease, key); });
}

void GuardedLessor::detach(LeaseId, std::string_view key) {
  with([&](lease::Lessor& lessor) { lessor.detach(key); });
}

}  // namespace holdfast::apply
