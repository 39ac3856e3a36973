// CompactionDelay decides how long a compaction postpones its deletions for clients that still need the old revisions
// (docs/decisions/0122). Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>

#include "base/types.h"
#include "env/clock.h"

namespace holdfast::mvcc {

// Why a compaction waits less than usual.
enum class CompactionUrgency : uint8_t {
  physical,     // a client waits for the deletions, possibly on another member
  needs_space,  // the database, the disk or a prefix is full, or a defragmentation is about to start
};

class CompactionDelay {
 public:
  // A client that accepts no data for this long is stalled. A slow client can stall too, because gRPC clients open
  // their flow-control windows by megabytes.
  static constexpr env::Duration kStallTime = std::chrono::seconds(3);
  // How long a request waits for the space of a pending compaction: a second for watchers, and a second to delete.
  static constexpr env::Duration kSpaceWait = std::chrono::seconds(2);

  struct Allowance {
    env::Duration total;  // since the compaction was requested
    env::Duration idle;   // since the client last accepted data
  };

  // `limit` is --limit-compaction-delay.
  explicit CompactionDelay(env::Duration limit) : limit_(limit) {}

  // Raises the urgency of all compactions up to `revision`.
  void raise(CompactionUrgency urgency, Revision revision) {
    std::atomic<Revision>& last = urgency == CompactionUrgency::physical ? physical_ : needs_space_;
    for (Revision seen = last; seen < revision && !last.compare_exchange_weak(seen, revision);) {
    }
  }

  // For a watcher that is behind, and the first compaction after `retained`.
  Allowance for_watcher(Revision retained) const {
    return {.total = needs_space_.load() > retained ? std::min(limit_, kSpaceWait / 2) : limit_,
            .idle = physical_.load() > retained ? kStallTime : std::max(kStallTime, for_response().idle)};
  }

  // For an unread large response. Urgency doesn't matter, because it only delays a compaction while there is no memory
  // to copy it to (mvcc/pin.h).
  Allowance for_response() const { return {limit_, limit_ / 3}; }

 private:
  const env::Duration limit_;
  std::atomic<Revision> physical_{Revision(-1)}, needs_space_{Revision(-1)};  // the last compaction of each urgency
};

}  // namespace holdfast::mvcc
