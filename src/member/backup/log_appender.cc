#include "backup/log_appender.h"

#include <algorithm>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"

namespace holdfast::backup {

namespace {
constexpr size_t kEntriesReadBytes = 32 << 10;        // few enough to stay in the CPU's cache
constexpr int64_t kConfirmedSkewMax = 2'000'000'000;  // between two confirmed clocks
}  // namespace

absl::StatusOr<std::vector<raft::Entry>> LogAppender::read_entries(wal::CommittedEntries& reader, size_t bytes,
                                                                   const Capture& captured) {
  auto piece = reader.next(bytes, captured.index, captured.term);
  if (piece.ok() && !piece->entries.empty()) return std::move(piece->entries);
  if (const env::Instant now = parts_.environment.clock.now(); now >= next_scrub_request_) {
    next_scrub_request_ = now + std::chrono::hours(1);
    parts_.request_scrub();
  }
  return absl::OutOfRangeError(
      fmt::format("this member's WAL doesn't continue the backup: {}", message(piece.status())));
}

absl::StatusOr<LogPosition> LogAppender::position_at(Index index, const Capture& captured, const RepositoryKeys& keys) {
  wal::CommittedEntries reader(parts_.environment.files, parts_.wal_dir, index - 1);
  const auto entries = read_entries(reader, 1, captured);
  RETURN_IF_ERROR(entries.status());
  return position_of(entries->front(), keys);
}

void LogAppender::continue_after(const ObjectInfo& head, int64_t last_time) {
  last_time_ = last_time;
  if (head.name == head_.name) return;
  head_ = head;
  head_seen_ = parts_.environment.clock.now();
  reader_.reset();
}

absl::Status LogAppender::append(const Capture& captured, const RepositoryKeys& keys) {
  CHECK(head_.end.index < captured.index);
  std::unique_ptr<wal::CommittedEntries> reader = std::move(reader_);  // it is kept only after success
  if (reader == nullptr) {
    entries_.clear();
    reader = std::make_unique<wal::CommittedEntries>(parts_.environment.files, parts_.wal_dir, head_.end.index);
  }
  const env::Instant began = parts_.environment.clock.now();
  ObjectInfo object{
      .timeline = head_.timeline, .sequence = head_.sequence + 1, .after = head_.end.index, .uptime = uptime()};
  std::string bytes;
  for (; !object.end.index; entries_.pop_front()) {
    if (entries_.empty()) {
      auto more = read_entries(*reader, kEntriesReadBytes, captured);
      RETURN_IF_ERROR(more.status());
      std::ranges::move(*more, std::back_inserter(entries_));
    }
    const raft::Entry& entry = entries_.front();
    encode_entry(entry, bytes);
    if (entry.index == captured.index || (bytes.size() >= parts_.object_bytes && is_request(entry)))
      object.end = position_of(entry, keys);
  }
  object.log_bytes = head_.log_bytes + bytes.size();
  RETURN_IF_ERROR(write_object(object, captured, bytes, keys));
  RETURN_IF_ERROR(read_back(parts_.store, keys, object.name));
  head_ = std::move(object);
  head_seen_ = began;
  reader_ = std::move(reader);
  return absl::OkStatus();
}

absl::Status LogAppender::write_object(ObjectInfo& object, const Capture& captured, std::string_view entries,
                                       const RepositoryKeys& keys) {
  const auto keep_monotonic = [this](RestorePoint& point) {
    point.time = point.time == 0 || point.time + kConfirmedSkewMax < last_time_ ? 0 : std::max(point.time, last_time_);
    last_time_ = std::max(last_time_, point.time);
  };
  std::vector<TimeIndexEntry> time_index(
      std::ranges::upper_bound(captured.time_index, object.after, {}, &TimeIndexEntry::index),
      std::ranges::lower_bound(captured.time_index, object.end.index, {}, &TimeIndexEntry::index) + 1);
  object.reached = {0, head_.reached.revision};
  for (TimeIndexEntry& each : time_index) {
    keep_monotonic(each.restore_point);
    if (each.index <= object.end.index) object.reached.revision = each.restore_point.revision;
  }
  if (object.end.index == captured.index)
    keep_monotonic(object.reached = captured.restore_point);
  else
    coverage_probe<"backup.round_in_several_objects">();

  object.choose_name(keys, parts_.environment.secrets);
  auto writer = ObjectWriter::create(parts_.store, keys, object.name, parts_.environment.secrets);
  RETURN_IF_ERROR(writer.status());
  std::string front;
  wire::append_le64(front, head_.end.digest);
  encode_time_index(time_index, front);
  RETURN_IF_ERROR(writer->write_frame(front));
  RETURN_IF_ERROR(writer->write_frame(entries));
  RETURN_IF_ERROR(writer->finish());
  parts_.health.count_upload(writer->stored_bytes());
  return absl::OkStatus();
}

}  // namespace holdfast::backup
