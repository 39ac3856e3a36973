#include "mvcc/key_counter.h"

#include "base/crc32c.h"

namespace holdfast::mvcc {

std::optional<int64_t> KeyCounter::count_in_index(std::string from, std::string_view end, int64_t at,
                                                  limits::StopToken* stop) const {
  int64_t count = 0;
  while (index_.count_alive(from, end, at, count) == KeyIndex::Step::more)
    if (stop != nullptr && stop->step(step_cost_)) return std::nullopt;
  return count;
}

std::optional<int64_t> KeyCounter::count(std::string_view from, std::string_view end, int64_t at, int64_t current,
                                         limits::StopToken* stop) {
  constexpr size_t kKeyBytesMax = 4096;
  // The smallest keys can't be used as the end of a range.
  if (at >= current || from.size() + end.size() > kKeyBytesMax || from <= kNoEnd || !before_end(from, end))
    return count_in_index(std::string(from), end, at, stop);
  const size_t hash = crc32c_extend(static_cast<uint32_t>(at), end);
  Known known;
  {
    const MutexLock lock(mutex_);
    known = known_[hash % known_.size()];
  }
  std::optional<int64_t> count;
  if (known.at != at || known.end != end) {
    count = count_in_index(std::string(from), end, at, stop);
  } else if (known.from < from) {
    count = count_in_index(known.from, from, at, stop);
    if (count) count = known.count - *count;
  } else {
    count = count_in_index(std::string(from), known.from, at, stop);
    if (count) count = known.count + *count;
  }
  const MutexLock lock(mutex_);
  if (count) known_[hash % known_.size()] = {std::string(from), std::string(end), at, *count};
  return count;
}

}  // namespace holdfast::mvcc
