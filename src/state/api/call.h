// Defines the types that accompany every API request: its CallContext and the completion callback Done. EncodedResponse
// is a serialized response, which is streamed if it is too large to keep in memory.
#pragma once

#include <cstdint>
#include <limits>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/pieces.h"
#include "base/task.h"
#include "env/executor.h"
#include "limits/requester.h"

namespace holdfast::api {

inline constexpr env::Instant kNoDeadline{std::numeric_limits<int64_t>::max()};

struct CallContext {
  env::Executor* reply_on = nullptr;  // runs the completion callback; must outlive the request
  // The client's deadline. Proposals also fail after the server's request timeout, 7 s by default (PUT-07).
  env::Instant deadline = kNoDeadline;
  auth::Caller caller;
  // For proposals that only the current leader may make, such as the revocation of expired leases. If this member no
  // longer leads, the proposal fails with ErrNotLeader and isn't forwarded to the new leader.
  bool only_as_leader = false;
  // Identifies the client and tells whether it has cancelled. Must exist until the request completes. The default
  // stands for a request that the member makes itself.
  const limits::Requester* client = &limits::kOwnRequest;
  // From then on, a member that is cut off refuses the request with try_elsewhere(), unless it may have taken effect.
  env::Instant refuse_at = kNoDeadline;
};

// The completion callback of a request. Receives the serialized response, including its header, or an error. Callables
// of up to 32 bytes are stored without an allocation.
using Done = UniqueFunction<void(absl::StatusOr<std::string>), 32>;

// A serialized response that may be too large to keep in memory.
struct EncodedResponse {
  // The whole response if `pieces` is null. Otherwise it is only for the server log, and may lack the key-value pairs.
  std::string bytes;
  // Generates the whole response chunk by chunk if it is large; otherwise null.
  std::unique_ptr<Pieces> pieces;
  size_t size() const { return pieces != nullptr ? pieces->size() : bytes.size(); }
};
using ResponseDone = UniqueFunction<void(absl::StatusOr<EncodedResponse>&&), 32>;

// A `local` (serializable) read sees what this member has applied so far. A `linearizable` read sees everything that
// was committed before it began.
enum class Consistency : uint8_t { local, linearizable };

}  // namespace holdfast::api
