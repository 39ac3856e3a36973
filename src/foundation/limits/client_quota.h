// ClientQuota divides a fixed number of slots, such as connections, fairly among client hosts. One host may use all
// slots while there is no contention. When none is free, a slot is revoked ("taken back") from the host that holds the
// most and given to a host that holds fewer. A Ticket is a client's revocable slot; a Loan is an irrevocable one.
//
// Thread-safe. It must outlive its tickets and loans.
#pragma once

#include <cstddef>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/task.h"
#include "limits/client_id.h"
#include "limits/limit_table.h"

namespace holdfast::limits {

class ClientQuota {
 public:
  // `limit` is the number of slots. When all are in use, this quota borrows up to `loans_max` more from `lender`,
  // another quota that must outlive it. A lender without a free slot revokes one of its own tickets to make the loan.
  explicit ClientQuota(Limit limit, ClientQuota* lender = nullptr, size_t loans_max = 0)
      : limit_(limit), lender_(lender), loans_max_(loans_max) {}

  // The right to hold one slot, until the ticket is destroyed or revoked.
  class Ticket {
   public:
    Ticket(ClientQuota& quota, HostId host) : quota_(quota), host_(host) {}
    Ticket(const Ticket&) = delete;
    ~Ticket();

    // True if the holder must release the slot.
    bool is_taken_back() const;
    // `notify` runs once the ticket is revoked, perhaps inside this call. It runs on any thread and under the quota's
    // lock, so it should only post a task.
    void on_taken_back(Task notify);

   private:
    friend class ClientQuota;
    ClientQuota& quota_;
    const HostId host_;
    // These are guarded by the quota's mutex.
    std::list<Ticket*>::iterator place_;
    bool taken_back_ = false;
    Task notify_;
  };
  // Returns a slot for `host`. If none is free or can be borrowed, revokes the newest ticket of the host that holds the
  // most, provided that it holds at least two more than `host`. Returns null if there is no such host, or if eight
  // revoked tickets still haven't been destroyed.
  std::unique_ptr<Ticket> take(HostId host);

  // The deleter of a Loan: destroying the Loan frees its slot.
  struct Repay {
    void operator()(ClientQuota* quota) const;
  };
  using Loan = std::unique_ptr<ClientQuota, Repay>;
  // Returns a slot for the server's own use, which is never revoked; null if none is left.
  Loan lend();

 private:
  bool has_capacity() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return used_ < limit_.value + loans_.size(); }
  bool borrow() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Loan lend_or_take_back();
  // Revokes a slot from the host that holds the most, provided that it holds at least `least`.
  bool take_back(size_t least) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void add(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void remove(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Limit limit_;
  ClientQuota* const lender_;
  const size_t loans_max_;

  mutable Mutex mutex_;
  size_t used_ ABSL_GUARDED_BY(mutex_) = 0;       // by tickets that aren't revoked, and by borrowers
  size_t returning_ ABSL_GUARDED_BY(mutex_) = 0;  // tickets that are revoked, but still exist
  std::vector<Loan> loans_ ABSL_GUARDED_BY(mutex_);
  std::map<HostId, std::list<Ticket*>> tickets_ ABSL_GUARDED_BY(mutex_);  // the newest last; no list is empty
  std::set<std::pair<size_t, HostId>> by_count_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::limits
