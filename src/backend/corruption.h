// CorruptionReport collects the damage that readers and the scrubber find in a database, until it is repaired. The free
// functions make and recognise the errors that stand for damage (docs/decisions/0096).
#pragma once

#include <atomic>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/mutex.h"

namespace holdfast::backend {

// Returns `status` with a tag that says: the database is damaged, and a sound copy of it would help. An error of the
// disk or of the log has no such tag.
absl::Status as_corruption(absl::Status status);
// Returns DataLoss with that tag.
absl::Status corruption_error(std::string_view text);
bool is_corruption(const absl::Status& status);

// The error for a client whose call needs a damaged record. It is UNAVAILABLE, so that the client tries another member.
absl::Status corrupt_read_error();
// Returns `status`, but in place of that error one that says that the write has been applied.
absl::Status after_write(absl::Status status);
bool is_corrupt_read(const absl::Status& status);

// The error of a read that must not wait for the disk, but would have to.
absl::Status would_block_error();
bool is_would_block(const absl::Status& status);

// Thread-safe.
class CorruptionReport {
 public:
  // With more damaged records than this, the database as a whole counts as damaged.
  static constexpr size_t kRecordsMax = 4096;

  // Notes a record of Bucket::key whose value fails its checksum. Another member's copy can replace it.
  void add_record(std::string_view key);
  void remove_record(std::string_view key);
  // Notes any other damage. Only a new database repairs it. Keeps the first description.
  void add_to_structure(const absl::Status& corruption);

  bool empty() const { return empty_.load(std::memory_order_acquire); }
  std::vector<std::string> records() const;  // their keys, ascending
  absl::Status structure() const;            // OK if no damage is known

 private:
  mutable Mutex mutex_;
  std::set<std::string, std::less<>> records_ ABSL_GUARDED_BY(mutex_);
  absl::Status structure_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> empty_ = true;
};

}  // namespace holdfast::backend
