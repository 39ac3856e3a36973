// TimeKeeper decides whether this member can tell when an entry was committed, and remembers the revision of each
// second for `holdfastctl undo --to-time` (docs/decisions/0121). Thread-safe.
//
// Its time is confirmed while a majority of the voters agrees with its wall clock, and a recent linearizable read shows
// that it doesn't lag. Members that don't tell their time, such as etcd, aren't counted.
#pragma once

#include <atomic>
#include <deque>
#include <span>

#include "consensus/request_path.h"
#include "jobs/peer_cache.h"

namespace holdfast::jobs {

// `offset` is this member's wall clock minus its monotonic clock. Pure.
bool is_clock_confirmed(int64_t offset, MemberId self, std::span<const MemberId> voters,
                        const std::map<MemberId, PeerCache::Peer>& peers);

// Returns how far this member's clock is behind the clocks of a majority, or 0. Only for a confirmed clock. Pure.
int64_t clock_deficit(int64_t offset, MemberId self, std::span<const MemberId> voters,
                      const std::map<MemberId, PeerCache::Peer>& peers);

class TimeKeeper final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // that of `peers`
    const consensus::MemberInfo& member;
    consensus::LinearizableReader& reader;
    PeerCache& peers;
  };
  explicit TimeKeeper(Parts parts)
      : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start), parts_(parts) {}

  // True if the member has applied all entries that were committed more than kLagMax ago.
  static constexpr env::Duration kLagMax = std::chrono::milliseconds(3500);
  bool keeps_up() const { return parts_.executor.now() < current_until_.load(std::memory_order_relaxed); }
  // Returns Unix nanoseconds, rounded down to microseconds, or 0 if the time isn't confirmed. It includes the
  // clock_deficit(), so that a write never seems older than it is.
  int64_t confirmed_time() const;

  // These cover the last 86,400 seconds in which the revision changed, and nothing before this process started.
  struct Candidates {
    Revision earliest, latest;  // the samples before and after the time; 0: none
    bool is_certain = false;    // `earliest` was sampled at most a second and a half before it
  };
  Candidates revision_at(int64_t time) const;
  // Returns a time up to two seconds after `revision` was applied, or 0 if that is unknown.
  int64_t time_of(Revision revision) const;

 private:
  struct Span {
    int64_t from, until;
    Revision revision;
  };
  void run() override;
  env::Async<> catch_up();
  void sample();

  const Parts parts_;
  std::atomic<env::Instant> current_until_;
  std::atomic<int64_t> confirmed_offset_ = 0;  // 0: none
  std::atomic<int64_t> deficit_ = 0;
  mutable Mutex mutex_;
  std::deque<Span> spans_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::jobs
