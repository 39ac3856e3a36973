#include "consensus/received_snapshots.h"

#include <algorithm>
#include <vector>

#include "apply/database_check.h"
#include "backend/bbolt/bbolt_reader.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "consensus/published_raft_state.h"
#include "consensus/raft_owner.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "wal/snap_file.h"

namespace holdfast::consensus {

namespace {

// Returns the space that a download must leave free.
uint64_t reserved_bytes(const SnapshotDownload& download, const env::DiskSpace& space) {
  constexpr uint64_t kReserves = 3;  // more than jobs::SpaceMonitor wants
  return download.is_expected ? space.low_bytes() / 4 : kReserves * space.low_bytes();
}

absl::Status verify_bytes(SnapshotDownload& download) {
  std::string piece(256 << 10, '\0');
  uint32_t found = 0;
  for (uint64_t offset = 0; offset < download.size; offset += piece.size()) {
    const absl::StatusOr<size_t> size = download.file->read_at(offset, piece.data(), piece.size());
    RETURN_IF_ERROR(size.status());
    found = crc32c_extend(found, {piece.data(), *size});
  }
  if (found == download.checksum || mutant("backend.import_skips_digest")) return absl::OkStatus();
  return backend::corruption_error(download.path + " is corrupt: it differs from the bytes that were received");
}

absl::Status add_missing_digest(env::FileSystem& files, SnapshotDownload& download) {
  const absl::StatusOr<backend::FileFormat> format = backend::format_of(files, download.path);
  if (!format.ok() || *format != backend::FileFormat::bbolt) return format.status();  // place() rejects other formats
  auto file = files.open(download.path, env::OpenMode::read_write);
  RETURN_IF_ERROR(file.status());
  const auto database = backend::BboltFile::open(*std::move(file), download.path);
  if (!database.ok() || (*database)->digest()) return database.status();
  // In this order, the checksum covers the bytes from which the digest was computed.
  const absl::StatusOr<backend::RecordsDigest> digest = (*database)->verify();
  RETURN_IF_ERROR(digest.status());
  RETURN_IF_ERROR(verify_bytes(download));
  return (*database)->store_digest(*digest);
}

}  // namespace

void SnapshotDownload::write(env::FileSystem& files, std::string_view piece) {
  if (!status.ok()) return;
  if (file == nullptr) {
    auto opened = files.open(path, env::OpenMode::create);
    status = opened.status();
    if (!status.ok()) return;
    file = *std::move(opened);
  }
  constexpr uint64_t kCheckBytes = 1 << 20;
  if (!piece.empty() && (size == 0 || size / kCheckBytes != (size + piece.size()) / kCheckBytes)) {
    const absl::StatusOr<env::DiskSpace> space = files.disk_space(path);
    if (space.ok() && space->available_bytes < reserved_bytes(*this, *space)) {
      status = make_status(absl::StatusCode::kResourceExhausted, "the disk is nearly full");
      return;
    }
  }
  checksum = crc32c_extend(checksum, piece);
  status = env::write_gradually(*file, size, piece);
  size += piece.size();
}

absl::Status SnapshotDownload::complete(env::FileSystem& files) {
  write(files, {});
  if (status.ok()) status = add_missing_digest(files, *this);
  if (status.ok()) status = file->sync();
  file.reset();
  if (!status.ok()) (void)files.remove(path);
  return status;
}

void SnapshotDownload::discard(env::FileSystem& files) {
  file.reset();
  (void)files.remove(path);
}

void SnapshotAdmission::admit(env::FileSystem& files, SnapshotDownload& download, env::Instant now) {
  const absl::StatusOr<env::DiskSpace> space = files.disk_space(env::parent_of(download.path));
  if (!space.ok()) return;
  const uint64_t reserved = reserved_bytes(download, *space);
  const uint64_t usable = space->available_bytes - std::min(space->available_bytes, reserved);
  const MutexLock lock(mutex_);
  download.is_too_early = now < last_.retry_at && download.sender == last_.sender && usable <= last_.available_bytes &&
                          download.announced_bytes >= last_.announced_bytes;
  if (download.is_too_early)
    download.status = absl::ResourceExhaustedError("no space left on device: the previous snapshot didn't fit");
  else if (download.announced_bytes > usable)
    download.status =
        absl::ResourceExhaustedError(fmt::format("no space left on device: the snapshot needs at least {} more",
                                                 human_bytes(static_cast<int64_t>(download.announced_bytes - usable))));
  else
    download.available_bytes = space->available_bytes;
}

void SnapshotAdmission::on_result(const SnapshotDownload& download, const absl::Status& result, env::Instant now) {
  const MutexLock lock(mutex_);
  if (result.ok()) last_ = {};
  if (!absl::IsResourceExhausted(result) || !download.available_bytes) return;
  if (download.sender != last_.sender) backoff_.reset();
  last_ = {download.sender, download.announced_bytes, *download.available_bytes, now + backoff_.next(now)};
}

namespace {

absl::Status place(env::FileSystem& files, const std::string& snap_dir, const std::string& received_path, Index index) {
  if (index == Index(0)) return make_status(absl::StatusCode::kInvalidArgument, "received a snapshot without an index");
  // Raft must only receive a snapshot that can be installed.
  {
    auto file = files.open(received_path, env::OpenMode::read);
    if (!file.ok()) return file.status();
    auto database = backend::BboltFile::open(*std::move(file), received_path);
    if (!database.ok()) return database.status();
    uint64_t imported_bytes = 0;
    RETURN_IF_ERROR(apply::check_database(**database, &imported_bytes));
    RETURN_IF_ERROR(datadir::check_space_for_import(files, received_path, imported_bytes));
  }
  const std::string target = snap_dir + "/" + wal::database_file_name(index);
  auto present = files.exists(target);
  if (!present.ok()) return present.status();
  // Fsync in both cases, because the name must be durable before raft receives the snapshot: an earlier attempt may
  // have ended between the rename and the fsync.
  absl::Status named = *present ? files.remove(received_path) : files.rename(received_path, target);
  return named.ok() ? files.sync_directory(snap_dir) : named;
}

}  // namespace

absl::Status place_received_database(env::FileSystem& files, const std::string& snap_dir,
                                     const std::string& received_path, Index index) {
  absl::Status placed = place(files, snap_dir, received_path, index);
  if (!placed.ok()) (void)files.remove(received_path);
  return placed;
}

absl::Status ReceivedSnapshots::receive(raft::Message message, const std::string& received_path) {
  const Index index = message.snapshot ? message.snapshot->metadata.index : Index(0);
  {
    const MutexLock lock(mutex_);
    ++files_[index].receptions;
  }
  if (absl::Status status = place_received_database(parts_.files, snap_dir_, received_path, index); !status.ok()) {
    end_reception(index, std::nullopt);
    return status;
  }
  parts_.raft.post_message(std::move(message), [this, index] {
    parts_.bulk.post([this, index, needed = is_needed(index)] { end_reception(index, needed); });
  });
  return absl::OkStatus();
}

// True if raft has replaced its log by a snapshot that isn't installed yet. Must run on the raft executor.
bool ReceivedSnapshots::is_needed(Index index) const {
  return parts_.raft.node().raft().log().first_index() > index && parts_.raft_state.applied() < index;
}

// Snapshots of the same index share their file, so the last of them decides.
void ReceivedSnapshots::end_reception(Index index, std::optional<bool> needed) {
  const MutexLock lock(mutex_);
  File& file = files_.at(index);
  file.needed = needed.value_or(file.needed);
  if (--file.receptions != 0) return;
  if (!file.needed) {
    coverage_probe<"consensus.ignored_snapshot_deleted">();
    // If this fails, the installation of a later snapshot deletes the file.
    (void)parts_.files.remove(snap_dir_ + "/" + wal::database_file_name(index));
  }
  files_.erase(index);
}

}  // namespace holdfast::consensus
