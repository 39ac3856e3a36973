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
  physical,  // a client waits for the deletions, possibly on another member
  urgent,    // space is needed, so clients get little time, and the deletions don't pause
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

  // The remaining methods describe the first compaction at or after `at`.
  bool has_urgency(CompactionUrgency urgency, Revision at) const {
    return last_[static_cast<size_t>(urgency)].load() >= at;
  }
  // For a watcher that is behind. `has_room` is false if more history mustn't be kept for watchers.
  Allowance for_watcher(Revision at, bool has_room = true) const {
    return {.total = has_room && !has_urgency(CompactionUrgency::urgent, at) ? limit_ : urgent_limit_,
            .idle = has_urgency(CompactionUrgency::physical, at) ? kStallTime : std::max(kStallTime, limit_ / 3)};
  }
  // For an unread response that there is no memory to copy (mvcc/pin.h). Its client may be unable to repeat the request.
  Allowance for_response(Revision at) const {
    return {.total = has_urgency(CompactionUrgency::urgent, at) ? urgent_limit_ : limit_, .idle = limit_ / 3};
  }

 private:
  const env::Duration limit_, urgent_limit_ = std::min(limit_, kUrgentDelay);
  // The last compaction of each urgency.
  std::array<std::atomic<Revision>, 2> last_{Revision(-1), Revision(-1)};
};

// Where a request needs space. A compaction frees the key index, which prefix quotas count too, before the database.
enum class SpaceIn : uint8_t { index, database };

struct CompactionProgress {
  Revision freed;            // the last compaction that has freed its space; -1: none
  env::Instant advanced_at;  // when any compaction last completed a step
};

// A request's wait for the compactions that were pending when it began. It lasts as long as they make progress.
struct SpaceWait {
  static constexpr env::Duration kTimeout = std::chrono::seconds(10);  // without progress; enough for a repair

  bool is_over(const CompactionProgress& progress, env::Instant now) const {
    return progress.freed >= target || now - std::max(began, progress.advanced_at) >= kTimeout;
  }

  Revision target;
  env::Instant began;
};

}  // namespace holdfast::mvcc
