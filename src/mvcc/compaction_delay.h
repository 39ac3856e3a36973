// CompactionDelay decides how long a compaction postpones its deletions for clients that still need the old revisions.
// SpaceWait decides how long a request waits for those deletions (docs/decisions/0122).
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>

#include "base/types.h"
#include "env/clock.h"

namespace holdfast::mvcc {

// Why a compaction waits less than usual. Each level includes those before it.
enum class CompactionUrgency : uint8_t {
  physical,        // a client waits for the deletions, possibly on another member
  needs_space,     // the database or the disk is nearly full
  blocks_request,  // a SpaceWait has begun, so the compaction doesn't pause between its steps either
};

// Thread-safe.
class CompactionDelay {
 public:
  // A client that accepts no data for this long is stalled. A slow client can stall too, because gRPC clients open
  // their flow-control windows by megabytes.
  static constexpr env::Duration kStallTime = std::chrono::seconds(3);
  // The longest delay if space is needed.
  static constexpr env::Duration kUrgentDelay = std::chrono::seconds(1);

  struct Allowance {
    env::Duration total;  // since the compaction was requested
    env::Duration idle;   // since the client last accepted data
  };

  // `limit` is --limit-compaction-delay.
  explicit CompactionDelay(env::Duration limit) : limit_(limit) {}

  // Raises the urgency of all compactions up to `revision`.
  void raise(CompactionUrgency urgency, Revision revision) {
    for (size_t level = 0; level <= static_cast<size_t>(urgency); ++level)
      for (Revision seen = last_[level]; seen < revision && !last_[level].compare_exchange_weak(seen, revision);) {
      }
  }

  // The remaining methods describe the first compaction after the one at `previous`.
  bool has_urgency(CompactionUrgency urgency, Revision previous) const {
    return last_[static_cast<size_t>(urgency)].load() > previous;
  }
  // For an unread response that there is no memory to copy (mvcc/pin.h).
  Allowance for_response(Revision previous) const {
    return {.total = has_urgency(CompactionUrgency::needs_space, previous) ? std::min(limit_, kUrgentDelay) : limit_,
            .idle = limit_ / 3};
  }
  // For a watcher that is behind.
  Allowance for_watcher(Revision previous) const {
    const auto [total, idle] = for_response(previous);
    return {total, has_urgency(CompactionUrgency::physical, previous) ? kStallTime : std::max(kStallTime, idle)};
  }

 private:
  const env::Duration limit_;
  // The last compaction of each urgency.
  std::array<std::atomic<Revision>, 3> last_{Revision(-1), Revision(-1), Revision(-1)};
};

// Where a request needs space: prefix quotas count the key index, which a compaction frees before the database.
enum class SpaceIn : uint8_t { index, database };

struct CompactionProgress {
  Revision freed;            // the last compaction that has freed its space; -1: none
  env::Instant advanced_at;  // when any compaction last completed a step
};

// A request's wait for the compactions that were pending when it began. It lasts as long as they make progress.
struct SpaceWait {
  static constexpr env::Duration kTimeout = 2 * CompactionDelay::kUrgentDelay;  // without progress

  bool is_over(const CompactionProgress& progress, env::Instant now) const {
    return progress.freed >= target || now - std::max(began, progress.advanced_at) >= kTimeout;
  }

  Revision target;
  env::Instant began;
};

}  // namespace holdfast::mvcc
