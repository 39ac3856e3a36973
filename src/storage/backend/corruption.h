// CorruptionReport tracks the corruption that readers and the scrubber (background verification) find in a database,
// until it is repaired. The free functions create and recognise corruption errors (docs/decisions/0096).
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/mutex.h"

namespace holdfast::backend {

// Tags `status` as database corruption, which an intact copy of the database would repair. I/O errors and WAL errors
// don't have this tag.
absl::Status as_corruption(absl::Status status);
// Returns DataLoss with that tag.
absl::Status corruption_error(std::string_view text);
bool is_corruption(const absl::Status& status);

// The error for a request that needs a corrupt record. It is UNAVAILABLE, so that the client tries another member.
absl::Status corrupt_read_error();
// For a request whose write was applied, but whose response needs a corrupt record: replaces corrupt_read_error() with
// an error saying that the write was applied. Returns any other status unchanged.
absl::Status after_write(absl::Status status);
bool is_corrupt_read(const absl::Status& status);

// The error of a read that must not wait for the disk, but would have to.
absl::Status would_block_error();
bool is_would_block(const absl::Status& status);

// Thread-safe.
class CorruptionReport {
 public:
  // With more corrupt records than this, the database as a whole counts as corrupt.
  static constexpr size_t kRecordsMax = 2 << 20;

  // Reports a record of Bucket::key whose value fails its checksum. Another member's copy can replace it.
  void add_record(std::string_view key);
  void remove_record(std::string_view key);
  // Records any other corruption. Only a new file repairs it. Keeps the first description.
  void add_to_structure(const absl::Status& corruption) { add_to_structure(corruption, generation()); }
  // For a reader that began in `generation`. Does nothing if its file has been replaced since.
  void add_to_structure(const absl::Status& corruption, uint64_t generation);
  // Forgets everything else, after the file was replaced, and increments generation().
  void reset(std::set<std::string, std::less<>> records);
  uint64_t generation() const { return generation_.load(std::memory_order_acquire); }

  bool empty() const { return empty_.load(std::memory_order_acquire); }
  // Returns true if any corruption was reported since the last call, even if it has been repaired. For the scrubber.
  bool take_reported() const { return was_reported_.exchange(false); }
  // Returns the first `limit` keys of corrupt records that are greater than `after`.
  std::vector<std::string> records(size_t limit = SIZE_MAX, std::string_view after = {}) const;
  size_t record_count() const;
  bool has_record(std::string_view key) const;
  absl::Status structure() const;  // the first error passed to add_to_structure(), or OK

 private:
  mutable Mutex mutex_;
  std::set<std::string, std::less<>> records_ ABSL_GUARDED_BY(mutex_);
  absl::Status structure_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> empty_ = true;
  mutable std::atomic<bool> was_reported_ = false;
  std::atomic<uint64_t> generation_ = 0;
};

}  // namespace holdfast::backend
