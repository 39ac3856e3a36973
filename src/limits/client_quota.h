// A ClientQuota shares a number of things, such as connections, among hosts. One host may have all of them while no other
// wants any. If none is left, a host that has fewer gets one from the host that has most.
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
  // If it has none left, the quota borrows up to `loans_max` things from `lender`, which must outlive it. The
  // lender takes them back from its own hosts if it must.
  explicit ClientQuota(Limit limit, ClientQuota* lender = nullptr, size_t loans_max = 0)
      : limit_(limit), lender_(lender), loans_max_(loans_max) {}

  // The right to hold one thing, until the ticket is destroyed or taken back.
  class Ticket {
   public:
    Ticket(ClientQuota& quota, HostId host) : quota_(quota), host_(host) {}
    Ticket(const Ticket&) = delete;
    ~Ticket();

    // True if the holder must give the thing up.
    bool is_taken_back() const;
    // `notify` runs once that is so, perhaps inside this call. It runs on any thread and under the quota's lock, so it
    // should only post a task.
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
  // Returns null if none is left, and no host has at least two more than this one.
  std::unique_ptr<Ticket> take(HostId host);

  struct Repay {
    void operator()(ClientQuota* quota) const;
  };
  using Loan = std::unique_ptr<ClientQuota, Repay>;
  // Returns a thing for the server's own use, which is never taken back; null if none is left.
  Loan lend();

 private:
  bool has_capacity() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return used_ < limit_.value + loans_.size(); }
  bool borrow() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Loan lend_or_take_back();
  // Takes a thing back from the host that has most, if that has at least `least`.
  bool take_back(size_t least) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void add(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void remove(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Limit limit_;
  ClientQuota* const lender_;
  const size_t loans_max_;

  mutable Mutex mutex_;
  size_t used_ ABSL_GUARDED_BY(mutex_) = 0;       // by tickets that aren't taken back, and by borrowers
  size_t returning_ ABSL_GUARDED_BY(mutex_) = 0;  // tickets that are taken back, but still exist
  std::vector<Loan> loans_ ABSL_GUARDED_BY(mutex_);
  std::map<HostId, std::list<Ticket*>> tickets_ ABSL_GUARDED_BY(mutex_);  // the newest last; no list is empty
  std::set<std::pair<size_t, HostId>> by_count_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::limits
