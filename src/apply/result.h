// Result carries the outcome of an applied command to the request that proposed it. DeferredPairs refers to large pairs that
// belong in the response but were left in the store. CompactionBarrier lets a request wait until a compaction has
// finished its deletions.
#pragma once

#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "base/pieces.h"
#include "base/task.h"
#include "base/types.h"
#include "env/executor.h"
#include "google/protobuf/message_lite.h"

namespace holdfast::apply {

// Lets a request wait for the deletions of a compaction, which continue after the command was applied (KV-29). `done`
// runs as a task on `executor` when the deletions are finished, or when the store is closed before that. Thread-safe.
class CompactionBarrier {
 public:
  virtual ~CompactionBarrier() = default;
  virtual void on_done(env::Executor& executor, Task done) = 0;
};

// Pairs that belong in a response, but were left in the store because they are large; see serialize_response().
struct DeferredPairs {
  const google::protobuf::MessageLite* message;  // the response, or one of a txn's
  uint32_t field;
  std::unique_ptr<Pieces> pairs;
};
using DeferredPairsList = std::vector<DeferredPairs>;

struct Result {
  absl::Status status;  // an error of base/errors.h, or OK
  // The command's response message (etcdserverpb.DeleteRangeResponse for a delete, ...); null after an error. Its
  // header has only the revision; the RPC layer adds the rest.
  std::unique_ptr<google::protobuf::MessageLite> response;
  // The revision, if `response` is null because it would contain nothing else. This is so for most puts.
  Revision revision{};
  std::shared_ptr<CompactionBarrier> compaction;  // shared by the store and the waiting request; may be null
  DeferredPairsList left_out;                     // of `response`

  // Returns the response, or only its header if it isn't of type T: a peer can propose another command with the ID of
  // ours. Only if `status` is OK.
  template <class T>
  T& as() {
    if (dynamic_cast<T*>(response.get()) == nullptr) {
      left_out.clear();
      auto header_only = std::make_unique<T>();
      header_only->mutable_header()->set_revision(revision.value);
      response = std::move(header_only);
    }
    return static_cast<T&>(*response);
  }
};

}  // namespace holdfast::apply
