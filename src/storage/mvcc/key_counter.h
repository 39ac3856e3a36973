// KeyCounter counts the keys of a range at a revision (docs/decisions/0122). The index does that in logarithmic time,
// plus the changes since the revision. Each page of a list would pay for those changes again, so the counter remembers
// recent results, and counts only the keys between two pages. Thread-safe. Private to mvcc/.
#pragma once

#include <array>
#include <optional>
#include <string>

#include "limits/stop_token.h"
#include "mvcc/key_index.h"

namespace holdfast::mvcc {

class KeyCounter {
 public:
  // Each step in the index after the first takes `step_cost` steps of a StopToken.
  KeyCounter(const KeyIndex& index, size_t step_cost) : index_(index), step_cost_(step_cost) {}

  // `end` must not be empty. The caller must keep `at` from being compacted. `current` is the last finished revision.
  // Returns nothing if `stop`, which may be null, has ended the count.
  std::optional<int64_t> count(std::string_view from, std::string_view end, int64_t at, int64_t current,
                               limits::StopToken* stop);

 private:
  struct Known {
    std::string from, end;
    int64_t at = 0, count = 0;
  };
  std::optional<int64_t> count_in_index(std::string from, std::string_view end, int64_t at,
                                        limits::StopToken* stop) const;

  const KeyIndex& index_;
  const size_t step_cost_;
  Mutex mutex_;
  std::array<Known, 251> known_ ABSL_GUARDED_BY(mutex_);  // by a hash of `end` and `at`
};

}  // namespace holdfast::mvcc
