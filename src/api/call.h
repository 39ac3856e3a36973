// Defines what each request has besides its message: its CallContext, the Requester that waits for the answer, and the
// callback Done. An Answer is a response that may be too large to keep in memory. Long reads poll Cancelled to find out
// whether they should stop.
#pragma once

#include <cstdint>
#include <functional>
#include <limits>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/pieces.h"
#include "base/task.h"
#include "env/executor.h"

namespace holdfast::api {

inline constexpr env::Instant kNoDeadline{std::numeric_limits<int64_t>::max()};

struct CallContext {
  env::Executor* reply_on = nullptr;    // the callback runs here; must outlive the call
  env::Instant deadline = kNoDeadline;  // the client's; proposals also have ReqTimeout (PUT-07)
  auth::Caller caller;
  // For proposals that only the current leader may make, such as the revocation of expired leases. If this member no
  // longer leads, the proposal fails with ErrNotLeader and isn't forwarded to the new leader.
  bool only_as_leader = false;
};

// Gets the serialized response with its header, or an error. Holds small callables without an allocation, and fits into
// the callbacks of proposals.
using Done = UniqueFunction<void(absl::StatusOr<std::string>), 32>;

// A serialized response that may be too large to keep in memory.
struct Answer {
  std::string bytes;               // if there are `pieces`: only for the log; it may lack its pairs
  std::unique_ptr<Pieces> pieces;  // the whole response if it is large, otherwise null
  size_t size() const { return pieces != nullptr ? pieces->size() : bytes.size(); }
};
using AnswerDone = UniqueFunction<void(absl::StatusOr<Answer>&&), 32>;

// Convert the two kinds of callbacks into each other.
Done without_pieces(AnswerDone done);
AnswerDone joining_pieces(Done done);

// Whether a read sees all that was committed before it, or what this member has applied so far.
enum class Consistency : uint8_t { local, linearizable };

// A predicate that long reads call repeatedly. It returns true if the read should stop.
struct Cancelled {
  bool (*ask)(const void* whom) = nullptr;
  const void* whom = nullptr;

  // The same predicate in the form that mvcc takes; empty if there is none.
  std::function<bool()> as_function() const {
    if (ask == nullptr) return nullptr;
    return [ask = ask, whom = whom] { return ask(whom); };
  }
};

// The client behind a call, for work that takes long: its address, and whether it still waits for the answer. It needs
// no allocation, so short requests can pass it, too. May be used on any thread until the call is answered.
struct Requester {
  struct Methods {
    bool (*gone)(const void* call);                 // the call was cancelled, or its deadline has passed
    std::string_view (*address)(const void* call);  // "10.0.0.1:40312"; the same for all calls of a connection
    // Gone, or a read should end because the client has too many unread answers. Null: the same as `gone`.
    bool (*stops_reads)(const void* call) = nullptr;
  };
  const Methods* methods = nullptr;  // null: the member itself, which always waits
  const void* call = nullptr;

  Cancelled cancelled() const {
    if (methods == nullptr) return {};
    return {methods->stops_reads != nullptr ? methods->stops_reads : methods->gone, call};
  }
  bool gone() const { return methods != nullptr && methods->gone(call); }
  std::string_view address() const { return methods != nullptr ? methods->address(call) : std::string_view(); }
};

// Returns the Requester of an HTTP request.
template <class Exchange>
Requester http_client_of(const Exchange& exchange) {
  static constexpr Requester::Methods kMethods = {
      [](const void* call) { return static_cast<const Exchange*>(call)->cancelled(); },
      [](const void* call) -> std::string_view { return static_cast<const Exchange*>(call)->peer().address; }};
  return {&kMethods, &exchange};
}

// Returns the address without the port.
inline std::string_view host_of(std::string_view address) { return address.substr(0, address.rfind(':')); }

}  // namespace holdfast::api
