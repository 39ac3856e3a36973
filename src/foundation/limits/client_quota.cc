#include "limits/client_quota.h"

#include "base/check.h"

namespace holdfast::limits {

ClientQuota::Ticket::~Ticket() {
  const MutexLock lock(quota_.mutex_);
  if (taken_back_) {
    CHECK(quota_.returning_ > 0);
    --quota_.returning_;
    return;
  }
  quota_.remove(*this);
  if (!quota_.loans_.empty()) quota_.loans_.pop_back();
}

bool ClientQuota::Ticket::is_taken_back() const {
  const MutexLock lock(quota_.mutex_);
  return taken_back_;
}

void ClientQuota::Ticket::on_taken_back(Task notify) {
  const MutexLock lock(quota_.mutex_);
  if (taken_back_) return notify();
  notify_ = std::move(notify);
}

std::unique_ptr<ClientQuota::Ticket> ClientQuota::take(HostId host) {
  const MutexLock lock(mutex_);
  if (!has_capacity() && !borrow()) {
    limit_.count_action();
    const auto own = tickets_.find(host);
    if (!take_back(2 + (own != tickets_.end() ? own->second.size() : 0))) return nullptr;
  }
  auto ticket = std::make_unique<Ticket>(*this, host);
  add(*ticket);
  return ticket;
}

ClientQuota::Loan ClientQuota::lend() {
  const MutexLock lock(mutex_);
  if (!has_capacity()) return nullptr;
  ++used_;
  return Loan(this);
}

ClientQuota::Loan ClientQuota::lend_or_take_back() {
  const MutexLock lock(mutex_);
  if (!has_capacity()) {
    limit_.count_action();
    if (!take_back(1)) return nullptr;
  }
  ++used_;
  return Loan(this);
}

void ClientQuota::Repay::operator()(ClientQuota* quota) const {
  const MutexLock lock(quota->mutex_);
  CHECK(quota->used_ > 0);
  --quota->used_;
}

bool ClientQuota::borrow() {
  Loan loan = loans_.size() < loans_max_ ? lender_->lend_or_take_back() : nullptr;
  if (loan == nullptr) return false;
  loans_.push_back(std::move(loan));
  return true;
}

bool ClientQuota::take_back(size_t least) {
  // Usage may exceed the limit by this many slots, until the holders of revoked tickets release them.
  constexpr size_t kReturningMax = 8;
  if (by_count_.empty() || returning_ >= kReturningMax) return false;
  const auto [most, richest] = *by_count_.rbegin();
  if (most < least) return false;
  Ticket& newest = *tickets_.at(richest).back();
  remove(newest);
  newest.taken_back_ = true;
  ++returning_;
  if (newest.notify_) newest.notify_();
  return true;
}

void ClientQuota::add(Ticket& ticket) {
  std::list<Ticket*>& of_host = tickets_[ticket.host_];
  by_count_.erase({of_host.size(), ticket.host_});
  ticket.place_ = of_host.insert(of_host.end(), &ticket);
  by_count_.emplace(of_host.size(), ticket.host_);
  CHECK(by_count_.size() == tickets_.size());
  ++used_;
}

void ClientQuota::remove(Ticket& ticket) {
  std::list<Ticket*>& of_host = tickets_.at(ticket.host_);
  by_count_.erase({of_host.size(), ticket.host_});
  of_host.erase(ticket.place_);
  CHECK(used_ > 0 && !ticket.taken_back_);
  --used_;
  if (of_host.empty()) {
    tickets_.erase(ticket.host_);
  } else {
    by_count_.emplace(of_host.size(), ticket.host_);
  }
}

}  // namespace holdfast::limits
