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
  env::Executor* reply_on = nullptr;    // the callback runs here; must outlive the call
  env::Instant deadline = kNoDeadline;  // the client's; proposals also have ReqTimeout (PUT-07)
  auth::Caller caller;
  // For proposals that only the current leader may make, such as the revocation of expired leases. If this member no
  // longer leads, the proposal fails with ErrNotLeader and isn't forwarded to the new leader.
  bool only_as_leader = false;
  const limits::Requester* client = &limits::kOwnRequest;  // exists until the request completes
};

// Gets the serialized response with its header, or an error. Holds small callables without an allocation, and fits into
// the callbacks of proposals.
using Done = UniqueFunction<void(absl::StatusOr<std::string>), 32>;

// A serialized response that may be too large to keep in memory.
struct EncodedResponse {
  std::string bytes;               // if there are `pieces`: only for the server log; it may lack its pairs
  std::unique_ptr<Pieces> pieces;  // the whole response if it is large, otherwise null
  size_t size() const { return pieces != nullptr ? pieces->size() : bytes.size(); }
};
using ResponseDone = UniqueFunction<void(absl::StatusOr<EncodedResponse>&&), 32>;

// Whether a read sees all that was committed before it, or what this member has applied so far.
enum class Consistency : uint8_t { local, linearizable };

}  // namespace holdfast::api
