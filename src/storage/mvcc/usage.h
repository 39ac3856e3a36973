// Usage measures the storage that a set of keys occupies, and report_usage() breaks a prefix's usage down by
// sub-prefix, like du (docs/decisions/0108). The numbers come from the index, and are the same on all members that have
// applied and compacted the same revisions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "limits/stop_token.h"

namespace holdfast::mvcc {

// The size charged for one revision. The constant covers its numeric fields and its page overhead.
constexpr int64_t revision_bytes(size_t key_bytes, size_t value_bytes) {
  return static_cast<int64_t>(key_bytes + value_bytes) + 64;
}

struct Usage {
  int64_t keys = 0;        // that exist
  int64_t revisions = 0;   // that aren't compacted, deletions included
  int64_t live_bytes = 0;  // of the newest revisions of the keys that exist
  int64_t bytes = 0;       // of all revisions

  Usage& operator+=(const Usage& more) {
    return *this = {keys + more.keys, revisions + more.revisions, live_bytes + more.live_bytes, bytes + more.bytes};
  }
  Usage operator-(const Usage& less) const {
    return {keys - less.keys, revisions - less.revisions, live_bytes - less.live_bytes, bytes - less.bytes};
  }
  bool operator==(const Usage&) const = default;
};

// The usage of a sub-prefix, whose name ends with a slash, or of a single key.
struct NamedUsage {
  std::string name;
  Usage usage;
  bool operator==(const NamedUsage&) const = default;
};

struct UsageQuery {
  std::string prefix;
  // Keys are grouped into rows by their next `depth` path components. With the prefix "/a/", the key "/a/b/c/d" belongs
  // to the row "/a/b/" at depth 1, and to "/a/b/c/" at depth 2. A key with too few slashes is a row of its own. A slash
  // at the very start of a key isn't counted.
  size_t depth = 1;
  size_t rows = 0, revised_keys = 0;  // maximum lengths of UsageReport::rows and UsageReport::most_revised
};

struct UsageReport {
  Usage total;
  std::vector<NamedUsage> rows;          // the largest first
  int64_t other_rows = 0;                // number of rows that were left out; 0 if UsageQuery::rows is 0
  std::vector<NamedUsage> most_revised;  // keys with several revisions, those with most first
};

// Longer names are cut in a report.
inline constexpr size_t kUsageNameBytesMax = 4096;

class KeyIndex;
// The cost grows with the number of sub-prefixes and of keys outside them, but not with the keys in large sub-prefixes.
// The report isn't a snapshot: writes continue between its steps. Any thread. Errors: the status of `stop`.
absl::StatusOr<UsageReport> report_usage(const KeyIndex& index, const UsageQuery& query, limits::StopToken& stop);

// Returns the first key after all keys with the prefix, or "\0" if there is none (KV-02).
std::string prefix_end(std::string_view prefix);

}  // namespace holdfast::mvcc
