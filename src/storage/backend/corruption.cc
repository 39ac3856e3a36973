#include "backend/corruption.h"

#include "absl/strings/cord.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

constexpr char kCorruptionTag[] = "holdfast/damaged-database";
constexpr char kCorruptRead[] = "holdfast: the database of this member is damaged; try another member";
constexpr char kWouldBlock[] = "backend: the record isn't in memory";

}  // namespace

absl::Status as_corruption(absl::Status status) {
  status.SetPayload(kCorruptionTag, absl::Cord());
  return status;
}
absl::Status corruption_error(std::string_view text) {
  return as_corruption(make_status(absl::StatusCode::kDataLoss, text));
}
bool is_corruption(const absl::Status& status) { return status.GetPayload(kCorruptionTag).has_value(); }

absl::Status corrupt_read_error() { return absl::UnavailableError(kCorruptRead); }
bool is_corrupt_read(const absl::Status& status) { return status.message() == kCorruptRead; }

absl::Status after_write(absl::Status status) {
  if (!is_corrupt_read(status)) return status;
  return absl::UnavailableError("holdfast: the request has been applied, but its answer needs a damaged record");
}

absl::Status would_block_error() { return absl::AbortedError(kWouldBlock); }
bool is_would_block(const absl::Status& status) { return status.message() == kWouldBlock; }

void CorruptionReport::add_record(std::string_view key) {
  const MutexLock lock(mutex_);
  if (records_.size() < kRecordsMax)
    records_.emplace(key);
  else if (!records_.contains(key))
    structure_.Update(corruption_error(fmt::format("more than {} records fail their checksums", kRecordsMax)));
  empty_.store(false, std::memory_order_release);
  was_reported_ = true;
}

void CorruptionReport::remove_record(std::string_view key) {
  const MutexLock lock(mutex_);
  if (const auto found = records_.find(key); found != records_.end()) records_.erase(found);
  empty_.store(records_.empty() && structure_.ok(), std::memory_order_release);
}

void CorruptionReport::add_to_structure(const absl::Status& corruption, uint64_t generation) {
  const MutexLock lock(mutex_);
  if (generation != generation_) return;
  structure_.Update(corruption);
  empty_.store(false, std::memory_order_release);
  was_reported_ = true;
}

void CorruptionReport::reset(std::set<std::string, std::less<>> records) {
  const MutexLock lock(mutex_);
  records_ = std::move(records);
  structure_ = absl::OkStatus();
  ++generation_;
  empty_.store(records_.empty(), std::memory_order_release);
}

std::vector<std::string> CorruptionReport::records(size_t limit, std::string_view after) const {
  const MutexLock lock(mutex_);
  std::vector<std::string> keys;
  for (auto key = records_.upper_bound(after); key != records_.end() && keys.size() < limit; ++key)
    keys.push_back(*key);
  return keys;
}

bool CorruptionReport::has_record(std::string_view key) const {
  const MutexLock lock(mutex_);
  return records_.contains(key);
}

size_t CorruptionReport::record_count() const {
  const MutexLock lock(mutex_);
  return records_.size();
}

absl::Status CorruptionReport::structure() const {
  const MutexLock lock(mutex_);
  return structure_;
}

}  // namespace holdfast::backend
