// Defines how a member that can't serve a request sends its client to another member: with which error, and when
// (docs/failover.md). Thread-safe.
#pragma once

#include "absl/status/status.h"
#include "env/clock.h"

namespace holdfast::api {

// Makes a client repeat its request on the next endpoint, even a write. So it is only for a request that has had no
// effect, and never will. The text is fixed: etcd's clients repeat a write after no other Unavailable error, and
// Patroni changes members after no other code.
inline absl::Status try_elsewhere() { return absl::UnavailableError("there is no connection available"); }

// Returns CallContext::refuse_at for a client that repeats its request. It makes 100 attempts, and may have no other
// endpoint. If each attempt takes a twentieth of the remaining time, they last until its deadline.
inline env::Instant refusal_time(env::Instant started, env::Instant deadline) {
  return started + (deadline - started) / 20;
}

}  // namespace holdfast::api
