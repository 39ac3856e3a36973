// RevisionTimeline remembers which revision a member had in each second, for `holdfastctl undo --to-time`. It keeps the
// last 86,400 seconds in which the revision changed (1.4 MB), and nothing across a restart. Thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>

#include "base/mutex.h"
#include "base/types.h"

namespace holdfast::jobs {

class RevisionTimeline {
 public:
  // Records the member's revision at `time` (Unix nanoseconds). Call it every second: a sample is valid for 1.5 s. Pass
  // revision 0 if the member may lag behind the cluster; at() then reports that time as unknown.
  void add(int64_t time, Revision revision) {
    const MutexLock lock(mutex_);
    if (!samples_.empty() && time > valid_until_) samples_.push_back({valid_until_, Revision(0)});  // it was paused
    valid_until_ = time + kValidNanoseconds;
    while (!samples_.empty() && samples_.back().time > time) samples_.pop_back();  // the clock was set back
    if (samples_.empty() || samples_.back().revision != revision) samples_.push_back({time, revision});
    while (samples_.size() > kSamplesMax) samples_.pop_front();
  }

  // Returns the revision of the last sample up to `time`; 0 if it is unknown.
  Revision at(int64_t time) const {
    const MutexLock lock(mutex_);
    const auto later = std::ranges::upper_bound(samples_, time, {}, &Sample::time);
    return later == samples_.begin() || time > valid_until_ ? Revision(0) : std::prev(later)->revision;
  }

 private:
  static constexpr size_t kSamplesMax = 86'400;
  static constexpr int64_t kValidNanoseconds = 1'500'000'000;
  struct Sample {
    int64_t time;
    Revision revision;
  };
  mutable Mutex mutex_;
  int64_t valid_until_ ABSL_GUARDED_BY(mutex_) = 0;  // when the last sample expires
  std::deque<Sample> samples_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::jobs
