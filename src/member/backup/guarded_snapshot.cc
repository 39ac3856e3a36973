#include "backup/guarded_snapshot.h"

#include <algorithm>

namespace holdfast::backup {

namespace {

constexpr env::Duration kCheckInterval = std::chrono::milliseconds(100);
// An upload that stalls for this long may use this much space, however large the disk is.
constexpr env::Duration kStallMax = std::chrono::minutes(1);
constexpr int64_t kStallBytesMax = 512 << 20;

}  // namespace

GuardedSnapshot::GuardedSnapshot(const consensus::BackupSource& source, env::FileSystem& files,
                                 const consensus::BackendSnapshots::Opened& opened)
    : source_(source),
      files_(files),
      bytes_(opened.bytes),
      file_bytes_at_start_(source.member.db_size()),
      end_(opened.end),
      body_(opened.read()),
      last_read_(source.timers.now()) {}

void GuardedSnapshot::watch() {
  source_.timers.post_after(kCheckInterval, [weak = weak_from_this()] {
    const std::shared_ptr<GuardedSnapshot> self = weak.lock();
    if (self == nullptr) return;
    if (!self->is_harmful()) return self->watch();
    self->was_ended_ = true;
    self->end_();
  });
}

// Free pages may take half of the available space. Those left by earlier attempts count too.
bool GuardedSnapshot::is_harmful() const {
  const int64_t file_bytes = source_.member.db_size();
  if (file_bytes <= file_bytes_at_start_) return false;
  int64_t free_bytes = source_.timers.now() - last_read_.load() > kStallMax ? kStallBytesMax : INT64_MAX;
  if (source_.file_bytes_max >= 0)
    free_bytes = std::min(free_bytes, source_.file_bytes_max - source_.member.quota_size());
  if (const auto space = files_.disk_space(source_.snap_dir); space.ok() && space->total_bytes != 0)
    free_bytes =
        std::min(free_bytes, static_cast<int64_t>(space->available_bytes) - static_cast<int64_t>(space->low_bytes()));
  return file_bytes - source_.member.db_size_in_use() > free_bytes;
}

absl::StatusOr<size_t> GuardedSnapshot::read(std::span<char> buffer) {
  last_read_ = source_.timers.now();
  absl::StatusOr<size_t> size = body_->read(buffer);
  if (size.value_or(0) == 0) end_();
  if (size.ok() || !was_ended_) return size;
  return absl::ResourceExhaustedError(
      "the database file grew too large for its disk or quota while a snapshot was being uploaded");
}

}  // namespace holdfast::backup
