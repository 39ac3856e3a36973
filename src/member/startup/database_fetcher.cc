#include "startup/database_fetcher.h"

#include <algorithm>
#include <utility>

#include "apply/database_check.h"
#include "backend/bbolt/bbolt_reader.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "datadir/bootstrap.h"
#include "datadir/data_check.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

env::Async<absl::StatusOr<raft::Snapshot>> DatabaseFetcher::fetch(std::string url, Index needed) {
  url_ = std::move(url);
  const absl::Status status = co_await download(needed);
  download_ = {};
  if (status.ok()) co_return snapshot_;
  environment_.files.remove(download_path()).IgnoreError();
  co_return status;
}

env::Async<absl::Status> DatabaseFetcher::download(Index needed) {
  using Kind = cluster::RepairRequest::Kind;
  constexpr int kPieceRetries = 3;
  const auto opened = co_await peers_.send_to(url_, {.kind = Kind::open, .index = needed});
  CO_RETURN_IF_ERROR(opened.status());
  CO_RETURN_IF_ERROR(take_snapshot(*opened, needed));
  for (int failures = 0; download_.size < bytes_;) {
    const auto piece = co_await peers_.send_to(
        url_, {.kind = Kind::piece, .index = snapshot_.metadata.index, .offset = download_.size});
    failures = piece.ok() ? 0 : failures + 1;
    if (failures > kPieceRetries) co_return piece.status();
    if (piece.ok()) CO_RETURN_IF_ERROR(take_piece(*piece));
  }
  co_return place_download();
}

// Deletes the database that a repair has replaced, if its space is needed. Returns the bytes that are still lacking.
uint64_t DatabaseFetcher::make_space(uint64_t bytes) {
  env::FileSystem& files = environment_.files;
  absl::StatusOr<env::DiskSpace> space = files.disk_space(config_.snap_dir());
  if (!space.ok() || space->available_bytes >= bytes + 2 * space->low_bytes()) return 0;
  if (files.remove(config_.corrupt_backend_path()).ok())
    environment_.logger.audited(Audited::deletion, LogLevel::warn, "deleted a corrupt database to make room",
                                {{"path", config_.corrupt_backend_path()}});
  space = files.disk_space(config_.snap_dir());
  return space.ok() ? bytes - std::min(bytes, space->available_bytes) : 0;
}

absl::Status DatabaseFetcher::take_snapshot(const cluster::RepairResponse& response, Index needed) {
  auto snapshot = raft::decode_snapshot(response.snapshot);
  if (!snapshot.ok()) return snapshot.status();
  if (snapshot->metadata.index < needed) return absl::DataLossError("its database is too old");
  snapshot_ = *std::move(snapshot);
  bytes_ = response.bytes;
  download_ = {.path = download_path(), .is_expected = true};
  RETURN_IF_ERROR(environment_.files.remove_all(download_path()));
  const uint64_t lacking = make_space(bytes_);
  if (lacking == 0) return absl::OkStatus();
  // The current database may be the best remaining copy, so it stays until its replacement is durable.
  return absl::ResourceExhaustedError(
      fmt::format("no space left on device: its database needs {} more. Free some space, or move {} to another disk",
                  human_bytes(static_cast<int64_t>(lacking)), config_.backend_path()));
}

absl::Status DatabaseFetcher::take_piece(const cluster::RepairResponse& response) {
  if (response.piece.empty() || response.piece.size() > bytes_ - download_.size)
    return absl::DataLossError("its database doesn't have the announced size");
  download_.write(environment_.files, response.piece);
  return download_.status;
}

absl::Status DatabaseFetcher::place_download() {
  env::FileSystem& files = environment_.files;
  RETURN_IF_ERROR(download_.complete(files));
  auto file = files.open(download_path(), env::OpenMode::read);
  RETURN_IF_ERROR(file.status());
  auto database = backend::BboltFile::open(*std::move(file), download_path());
  if (!database.ok()) return database.status();
  imported_bytes_ = 0;
  RETURN_IF_ERROR(apply::check_database(**database, &imported_bytes_));
  if (datadir::consistent_index_of(**database).value_or(Index(0)) != snapshot_.metadata.index)
    return absl::DataLossError("its database doesn't match its snapshot");
  if (peers_.is_other_history(datadir::lineage_of(**database)))
    return absl::DataLossError("its database has another history");
  backend::remove_imports(files, config_.backend_path());
  const std::string path = config_.snap_dir() + "/" + wal::database_file_name(snapshot_.metadata.index);
  return env::rename_durably(files, download_path(), path);
}

// After a crash between the steps, the database is still corrupt or missing, and is fetched again.
absl::Status DatabaseFetcher::replace_database() {
  const wal::WalEnvironment& environment = environment_;
  const raft::SnapshotMetadata& at = snapshot_.metadata;
  auto log = wal::Wal::open_newest(environment, datadir::wal_options(environment.files, config_), config_.wal_path(),
                                   {}, wal::omit_all);
  if (!log.ok()) return log.status();
  RETURN_IF_ERROR(wal::Snapshotter(environment, config_.snap_dir()).save_snap(snapshot_));
  if (at.index > log->from.index) {
    // Entries after it stay if the log leads up to it. Otherwise they can never be committed (wal/replay.h).
    RETURN_IF_ERROR(log->wal->save_snapshot({at.index, at.term, at.conf_state}));
    raft::HardState state = log->contents.hard_state;
    if (state.term < at.term) state = {.term = at.term, .commit = state.commit};
    if (mutant("startup.repair_forgets_vote")) state.vote = {};
    state.commit = std::max(state.commit, at.index);
    RETURN_IF_ERROR(log->wal->save(state, {}, wal::Sync::always));
  }
  RETURN_IF_ERROR(log->wal->close());
  const absl::Status kept = environment.files.rename(config_.backend_path(), config_.corrupt_backend_path());
  if (!absl::IsNotFound(kept)) RETURN_IF_ERROR(kept);
  RETURN_IF_ERROR(backend::forget_corruption(environment.files, config_.backend_path()));
  RETURN_IF_ERROR(environment.files.open(config_.backend_path(), env::OpenMode::create).status());
  make_space(imported_bytes_);
  RETURN_IF_ERROR(environment.files.sync_directory(config_.snap_dir()));
  coverage_probe<"startup.database_fetched">();
  cluster::repairs_counter(environment.metrics, "database").increment();
  environment.logger.audited(Audited::repair, LogLevel::warn, "replaced the corrupt database with another member's",
                             {{"peer-url", url_},
                              {"snapshot-index", at.index},
                              {"kept-path", kept.ok() ? config_.corrupt_backend_path() : ""}});
  return absl::OkStatus();
}

}  // namespace holdfast::startup
