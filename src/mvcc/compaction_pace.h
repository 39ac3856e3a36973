// CompactionPace sizes the steps of a compaction so that it removes records at three times the peak write rate
// (docs/decisions/0106). It goes no faster, because larger steps interfere more with writes.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>

#include "env/clock.h"

namespace holdfast::mvcc {

class CompactionPace {
 public:
  // Apply owner only.
  void on_written(size_t records, const env::Clock& clock) {
    records_ += records;
    if (records_ < kSampleRecords) return;
    const env::Instant now = clock.now();
    if (now - sample_began_ < kSampleTime) return;
    const double rate = static_cast<double>(records_) / env::in_seconds(now - sample_began_);
    if (rate > peak_) peak_ = rate;
    records_ = 0;
    sample_began_ = now;
  }

  // The others are for the compactor. Returns the records for the next step, at least `least`. `step_time` is the
  // duration of the previous step with its pause.
  int step_records(int least, env::Duration step_time) const {
    const double wanted = kLead * std::max(peak_.load(), previous_peak_) * env::in_seconds(step_time);
    return static_cast<int>(std::clamp<double>(wanted, least, kGrowthMax * least));
  }
  // A peak counts for two compactions, because Kubernetes keeps the history of one interval.
  void on_finished() { previous_peak_ = peak_.exchange(0); }

 private:
  static constexpr double kLead = 3.5;  // with a margin for the work on the index
  static constexpr double kGrowthMax = 32;
  static constexpr size_t kSampleRecords = 4096;
  static constexpr env::Duration kSampleTime = std::chrono::milliseconds(500);

  size_t records_ = 0;
  env::Instant sample_began_;
  std::atomic<double> peak_ = 0;  // records a second
  double previous_peak_ = 0;
};

}  // namespace holdfast::mvcc
