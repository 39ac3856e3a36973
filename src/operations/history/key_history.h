// search_history() finds when keys were created, changed and deleted, in the cluster's history and in its backup.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "history/past_sources.h"

namespace holdfast::history {

struct HistoryQuery {
  std::string key, range_end = {};   // as in a RangeRequest
  backup::RestoreTarget since = {};  // the first revision or time; by default, all
  bool only_deleted = false;
};

struct KeyChange {
  std::string_view key;
  int64_t version = 0;  // 0: deleted
  int64_t revision = 0;
  int64_t time = 0;  // Unix nanoseconds; 0: unknown
};

struct HistoryListener {
  std::function<void()> on_start;                   // once the cluster has responded
  std::function<void(const KeyChange&)> on_change;  // in the order of revisions
};

struct SearchedRange {
  int64_t first = 0, last = 0;
  std::string source = {};  // "cluster" or "backup TIMELINE"; empty if these revisions weren't searched
  std::string gap = {};     // why they weren't: "compacted, and not in the backup"
  bool operator==(const SearchedRange&) const = default;
};

// Returns consecutive ranges up to the current revision. An unreadable part of the backup only causes a warning.
absl::StatusOr<std::vector<SearchedRange>> search_history(const PastSources& sources, const HistoryQuery& query,
                                                          const HistoryListener& listener);

}  // namespace holdfast::history
