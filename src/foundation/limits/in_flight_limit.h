// An InFlightLimit bounds the total weight of the operations in progress, and queues further ones in their order. An
// operation may start while the total is below the limit, so even one that is heavier than the limit gets its turn.
// Thread-safe.
#pragma once

#include <cstddef>
#include <deque>

#include "base/mutex.h"
#include "base/task.h"
#include "limits/limit_table.h"

namespace holdfast::limits {

class InFlightLimit {
 public:
  InFlightLimit(Limit limit, size_t waiting_bytes_max) : limit_(limit), waiting_bytes_max_(waiting_bytes_max) {}

  // Returns true, and adds `weight` to the total, if the total is below the limit and nothing is queued. The caller
  // must then call finish() when the operation ends.
  bool try_start(size_t weight);
  // Queues an operation. Calls `start` when it is the operation's turn, on any thread, perhaps inside this call; the
  // caller must call finish() when the operation ends. `bytes` is the memory that the operation occupies while queued.
  // Returns false, and drops `start`, if the queue already holds `waiting_bytes_max` bytes or more.
  bool start_later(size_t weight, size_t bytes, Task start);
  // Ends an operation that was started with this `weight`, and starts queued operations while there is room.
  void finish(size_t weight);

 private:
  struct Waiting {
    size_t weight, bytes;
    Task start;
  };
  void start_waiting();

  const Limit limit_;
  const size_t waiting_bytes_max_;
  Mutex mutex_;
  size_t in_flight_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t waiting_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::deque<Waiting> waiting_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::limits
