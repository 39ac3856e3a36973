// AsyncSession maintains a lease throughout its lifetime: it grants one, renews it, and grants another when that one is
// lost (CNC-01). Used on the transport's executor.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "base/task.h"
#include "client/async_client.h"
#include "client/lease_keeper.h"
#include "client/steps.h"
#include "env/backoff.h"

namespace holdfast::client {

class AsyncSession {
 public:
  // Neither may destroy the session.
  struct Callbacks {
    UniqueFunction<void(const pb::LeaseGrantResponse&)> on_grant;
    // The lease is lost, or couldn't be granted. The next attempt follows after a second.
    UniqueFunction<void(const absl::Status&)> on_loss;
  };
  // `client` must outlive the session.
  AsyncSession(AsyncClient& client, int64_t ttl_seconds, Callbacks callbacks);
  // Without close(), the lease remains until it expires.
  ~AsyncSession() { keeper_.remove(renewal_); }

  // The ID of the current lease; 0 while the session has none.
  int64_t lease() const { return lease_; }
  // True if the lease can't have expired on the server yet.
  bool alive() const;
  // Calls on_loss, revokes the lease and gets another.
  void replace(const absl::Status& reason);
  // Revokes the lease and stops granting new ones. `done` runs in a later task, within two seconds.
  void close(Task done);

 private:
  class Renewals;
  void grant();

  AsyncClient& client_;
  const int64_t ttl_seconds_;
  Callbacks callbacks_;
  int64_t lease_ = 0;
  uint64_t renewal_ = 0;  // the keeper's number
  env::Backoff backoff_{std::chrono::seconds(1), std::chrono::seconds(3)};
  LeaseKeeper keeper_;
  Steps steps_;
};

}  // namespace holdfast::client
