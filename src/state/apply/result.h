// Result carries the outcome of an applied command to the request that proposed it. DeferredPairs refers to large
// key-value pairs that belong in the response but were left in the store. CompactionBarrier lets a request wait until a
// compaction has finished its deletions.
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
  // False if the store was closed first.
  virtual bool is_finished() const = 0;
};

// Key-value pairs that belong in a response, but were left in the store because they are large. serialize_response()
// (range_pieces.h) inserts them into the encoded response.
struct DeferredPairs {
  // The message that the pairs belong in: the response itself, or one nested in a TxnResponse.
  const google::protobuf::MessageLite* message;
  // The protobuf field number of the pairs in `message`.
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
  // The pairs that belong in `response`, but weren't copied into it.
  DeferredPairsList left_out;

  // Returns `response` as a T. If it is null or has another type, first replaces it with a T that has only a header
  // with `revision`. The type can differ because a peer can propose another command with the same request ID. Requires
  // that `status` is OK.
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
