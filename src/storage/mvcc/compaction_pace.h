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
  // Counts written records, to measure the peak write rate. Only the executor that applies Raft entries may call it.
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

  // Compactor only. Returns how many records the next step should scan, at least `least`. `step_time` is the duration
  // of the previous step, including the pause after it.
  int step_records(int least, env::Duration step_time) const {
    const double wanted = kLead * std::max(peak_.load(), previous_peak_) * env::in_seconds(step_time);
    return static_cast<int>(std::clamp<double>(wanted, least, kGrowthMax * least));
  }
  // Compactor only; call it after each compaction. A peak rate also applies to the following compaction, because
  // Kubernetes compacts one interval behind, so the records written during a peak are deleted only then.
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
