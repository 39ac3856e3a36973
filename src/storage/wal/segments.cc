#include "wal/segments.h"

#include <algorithm>
#include <charconv>

#include "base/errors.h"
#include "fmt/format.h"
#include "wal/record.h"

namespace holdfast::wal {

std::string SegmentName::text() const { return fmt::format("{:016x}-{:016x}.wal", sequence, first_index.value); }

std::optional<SegmentName> parse_segment_name(std::string_view name) {
  constexpr size_t kDigits = 16;
  if (name.size() != 2 * kDigits + 5 || name[kDigits] != '-' || name.substr(33) != ".wal") return std::nullopt;
  const auto number = [&](size_t from) -> std::optional<uint64_t> {
    uint64_t value = 0;
    const char* end = name.data() + from + kDigits;
    const auto [stop, error] = std::from_chars(name.data() + from, end, value, 16);
    if (error != std::errc() || stop != end) return std::nullopt;
    return value;
  };
  const auto sequence = number(0);
  const auto index = number(kDigits + 1);
  if (!sequence || !index) return std::nullopt;
  return SegmentName{*sequence, Index(*index)};
}

absl::StatusOr<std::vector<SegmentName>> list_segments(env::FileSystem& files, Logger& logger,
                                                       const std::string& directory) {
  const auto names = files.list(directory);
  if (!names.ok()) return names.status();
  std::vector<SegmentName> segments;
  for (const std::string& name : *names) {
    if (const auto segment = parse_segment_name(name)) {
      segments.push_back(*segment);
    } else if (!name.ends_with(".tmp") && !name.ends_with(kReplacedSuffix) && name != "lost+found" &&
               name != kDataVolumeFile) {
      logger.warn("ignored file in WAL directory", {{"path", name}});
    }
  }
  if (segments.empty()) return fault_status(Fault::file_not_found, fmt::format("wal: file not found in {}", directory));
  return segments;  // list() sorts by name, and names have fixed width
}

std::vector<SegmentName> list_replaced_segments(env::FileSystem& files, const std::string& directory) {
  std::vector<SegmentName> segments;
  for (const std::string& name : files.list(directory).value_or(std::vector<std::string>()))
    if (const auto segment = parse_segment_name(name.substr(0, name.rfind('.')));
        segment && name.ends_with(kReplacedSuffix))
      segments.push_back(*segment);
  return segments;
}

std::vector<SegmentName> newest_run(std::vector<SegmentName> segments) {
  for (size_t i = segments.size(); i > 1; --i) {
    if (segments[i - 1].sequence == segments[i - 2].sequence + 1) continue;
    segments.erase(segments.begin(), segments.begin() + static_cast<ptrdiff_t>(i - 1));
    break;
  }
  return segments;
}

absl::StatusOr<std::vector<SegmentName>> segments_from(env::FileSystem& files, Logger& logger,
                                                       const std::string& directory, Index index) {
  auto all = list_segments(files, logger, directory);
  if (!all.ok()) return all.status();
  const auto last =
      std::find_if(all->rbegin(), all->rend(), [&](const SegmentName& s) { return s.first_index <= index; });
  if (last == all->rend()) {
    return fault_status(Fault::file_not_found,
                        fmt::format("wal: file not found which matches the snapshot index '{}'", index.value));
  }
  const size_t start = static_cast<size_t>(all->rend() - last) - 1;
  for (size_t i = start + 1; i < all->size(); ++i) {
    if ((*all)[i].sequence == (*all)[i - 1].sequence + 1) continue;
    return fault_status(Fault::not_continuous,
                        fmt::format("wal: file sequence numbers (starting from {}) do not increase continuously: "
                                    "{} follows {} in {}",
                                    start, (*all)[i].text(), (*all)[i - 1].text(), directory));
  }
  return std::vector<SegmentName>(all->begin() + static_cast<ptrdiff_t>(start), all->end());
}

bool is_short_of_space(env::FileSystem& files, const std::string& directory) {
  const absl::StatusOr<env::DiskSpace> space = files.disk_space(directory);
  return space.ok() && space->available_bytes < 2 * space->low_bytes();
}

absl::Status zero_from(env::File& file, uint64_t offset) {
  for (std::string piece(64 << 10, '\0');;) {
    const absl::StatusOr<size_t> size = file.read_at(offset, piece.data(), piece.size());
    if (size.value_or(0) == 0) return size.status();
    // Only up to the last byte that needs it, because the rest may have no space.
    if (const size_t last = piece.find_last_not_of('\0', *size - 1); last != piece.npos)
      RETURN_IF_ERROR(file.write_at(offset, std::string(last + 1, '\0')));
    offset += *size;
  }
}

absl::Status SegmentPreparer::reuse(const std::string& leftover) {
  auto file = files_.open(leftover, env::OpenMode::read_write);
  if (!file.ok()) return file.status();
  RETURN_IF_ERROR((*file)->try_lock());
  // The earlier process may have had another memory limit, and so another segment size.
  constexpr uint64_t kOtherBytesMin = 8 << 20;
  const uint64_t bytes = (*file)->size().value_or(0);
  if (bytes != segment_bytes_ && bytes < kOtherBytesMin) return absl::NotFoundError("it isn't a prepared segment");
  RETURN_IF_ERROR((*file)->settle());
  RETURN_IF_ERROR((*file)->preallocate(bytes));
  RETURN_IF_ERROR(zero_from(**file, 0));
  RETURN_IF_ERROR((*file)->sync());
  prepared_ = Prepared{*std::move(file), leftover, bytes};
  return absl::OkStatus();
}

absl::Status SegmentPreparer::make(Space space) {
  const auto path_of = [this](uint64_t number) { return fmt::format("{}/{}.tmp", directory_, number % 2); };
  // An earlier process may have left either file, with data in it.
  const bool is_first = made_ == 0;
  for (const uint64_t number : {made_, made_ + 1}) {
    if (is_first && is_short_of_space(files_, directory_) && reuse(path_of(number)).ok()) {
      made_ = number + 1;
      return absl::OkStatus();
    }
    const absl::Status status = files_.remove(path_of(number));
    if (!status.ok() && !absl::IsNotFound(status)) return status;
    if (!is_first) break;
  }
  const std::string path = path_of(made_);
  auto file = files_.open(path, env::OpenMode::create);
  if (!file.ok()) return file.status();
  absl::Status status = (*file)->try_lock();
  if (status.ok()) status = (*file)->preallocate(segment_bytes_);
  if (!status.ok() && !(space == Space::optional && absl::IsResourceExhausted(status))) {
    files_.remove(path).IgnoreError();
    return status;
  }
  ++made_;
  prepared_ = Prepared{*std::move(file), path, status.ok() ? segment_bytes_ : 0};
  return absl::OkStatus();
}

absl::Status SegmentPreparer::prepare() {
  MutexLock lock(mutex_);
  if (closed_ || prepared_) return absl::OkStatus();
  return make(Space::required);
}

bool SegmentPreparer::ready() const {
  // A locked mutex means that a file is being created. Count that as ready, as another call of prepare() would be
  // useless.
  if (!mutex_.try_lock()) return true;
  MutexLock lock(mutex_, std::adopt_lock);
  return prepared_.has_value() || closed_;
}

bool SegmentPreparer::has_file() const {
  if (!mutex_.try_lock()) return false;
  MutexLock lock(mutex_, std::adopt_lock);
  return prepared_.has_value();
}

absl::StatusOr<SegmentPreparer::Prepared> SegmentPreparer::take() {
  MutexLock lock(mutex_);
  if (!prepared_) {
    const absl::Status status = make(Space::optional);
    if (!status.ok()) return status;
  }
  Prepared taken = *std::move(prepared_);
  prepared_.reset();
  return taken;
}

void SegmentPreparer::close() {
  MutexLock lock(mutex_);
  closed_ = true;
  if (!prepared_) return;
  if (!is_short_of_space(files_, directory_)) files_.remove(prepared_->path).IgnoreError();
  prepared_.reset();
}

absl::Status settle_tail(env::FileSystem& files, Logger& logger, const std::string& directory) {
  const auto names = list_segments(files, logger, directory);
  if (!names.ok()) return names.status();
  if (names->empty()) return absl::OkStatus();
  auto tail = files.open(directory + "/" + names->back().text(), env::OpenMode::read);
  return tail.ok() ? (*tail)->settle() : tail.status();
}

}  // namespace holdfast::wal
