#include "datadir/snapshot_import.h"

#include <algorithm>
#include <utility>

#include "backend/backend.h"
#include "backend/bbolt/bbolt_reader.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "base/wire.h"
#include "datadir/member_records.h"
#include "fmt/format.h"
#include "membership/version.h"
#include "mvcc/store.h"
#include "wal/snap_file.h"

namespace holdfast::datadir {

namespace {

using backend::Bucket;

std::string number(uint64_t value) {
  std::string bytes;
  wire::append_be64(bytes, value);
  return bytes;
}

backend::ConsistentIndex progress_of(backend::Engine& engine) {
  auto reader = engine.make_reader();
  reader->begin();
  const backend::ConsistentIndex progress = backend::read_consistent_index(*reader);
  reader->end();
  return progress;
}

absl::Status complete(const raft::SnapshotMetadata& snapshot, backend::Engine& successor) {
  const backend::ConsistentIndex progress = progress_of(successor);
  const Index index(progress.index);
  const Term term(progress.term);
  // etcdctl 3.4 restores a backend with the old cluster's term; the WAL has the right one.
  const bool term_fits = snapshot.term == Term(0) ? term != Term(0) : term == snapshot.term;
  if (index > snapshot.index || (index == snapshot.index && term_fits)) return absl::OkStatus();
  return successor.commit([&](backend::Engine::Writer& writer) {
    if (snapshot.index != Index(0))
      writer.put(Bucket::meta, backend::kConsistentIndexKey, number(snapshot.index.value));
    if (snapshot.term != Term(0)) writer.put(Bucket::meta, backend::kTermKey, number(snapshot.term.value));
  });
}

// Planted bug for the simulator: loses the last key.
absl::Status without_last_key(backend::Engine& engine) {
  std::string last;
  auto reader = engine.make_reader();
  reader->begin();
  reader->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    last = key;
    return false;
  });
  reader->end();
  return engine.commit([&](backend::Engine::Writer& writer) { writer.erase(Bucket::key, last); });
}

// Returns the space that an import can take from the file itself: none if the file system can't punch holes.
uint64_t consumable_bytes(env::FileSystem& files, const std::string& path) {
  const auto file = files.open(path, env::OpenMode::read_write);
  const absl::StatusOr<uint64_t> size = file.ok() ? (*file)->size() : file.status();
  if (!size.ok() || !(*file)->punch_hole(*size, 1).ok()) return 0;
  return (*file)->allocated_bytes().value_or(0);
}

}  // namespace

raft::EntryId last_applied_of(backend::Engine& engine) {
  const backend::ConsistentIndex progress = progress_of(engine);
  return {Term(progress.term), Index(progress.index)};
}

membership::Lineage lineage_of(backend::Engine& engine) {
  const raft::EntryId applied = last_applied_of(engine);
  const auto state = engine.make_reader();
  state->begin();
  std::string_view stored;
  if (!state->get(backend::Bucket::meta, backend::kLineageKey, stored)) stored = {};
  membership::Lineage lineage = membership::Lineage::of_state(stored, applied);
  state->end();
  return lineage;
}

membership::Lineage lineage_of(backend::DatabaseFile& database) {
  const auto get = [&](std::string_view key) {
    return database.get(backend::Bucket::meta, key).value_or(std::nullopt).value_or("");
  };
  const std::string index = get(backend::kConsistentIndexKey), term = get(backend::kTermKey);
  if (index.size() != sizeof(uint64_t) || term.size() != sizeof(uint64_t)) return {};
  return membership::Lineage::of_state(get(backend::kLineageKey),
                                       {Term(wire::read_be64(term.data())), Index(wire::read_be64(index.data()))});
}

Index consistent_index_of(backend::Engine& engine) { return Index(progress_of(engine).index); }

absl::Status check_space_for_import(env::FileSystem& files, const std::string& path, uint64_t imported_bytes) {
  const absl::StatusOr<env::DiskSpace> space = files.disk_space(path);
  if (!space.ok()) return absl::OkStatus();
  // A few commits are written before their part of the received file is freed.
  const uint64_t needed =
      imported_bytes - std::min(imported_bytes, consumable_bytes(files, path)) + space->low_bytes() / 8;
  if (space->available_bytes >= needed) return absl::OkStatus();
  return absl::ResourceExhaustedError(fmt::format("no space left on device: the snapshot needs {} more to be installed",
                                                  human_bytes(static_cast<int64_t>(needed - space->available_bytes))));
}

absl::Status import_snapshot(env::FileSystem& files, const std::string& path, const raft::SnapshotMetadata& snapshot,
                             backend::Engine& successor, absl::FunctionRef<bool()> cancelled,
                             const Thresholds& thresholds, backend::Source source,
                             std::optional<backend::RecordsDigest> digest) {
  auto file = files.open(path, source == backend::Source::consumed ? env::OpenMode::read_write : env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto opened = backend::BboltFile::open(*std::move(file), path);
  if (!opened.ok()) return opened.status();
  if (digest) (*opened)->set_digest(digest);
  int64_t indexed_bytes = 0;
  const auto after_commit = [&] {
    if (cancelled()) return absl::CancelledError("the import was cancelled");
    RETURN_IF_ERROR(mvcc::index_imported_records(successor, indexed_bytes, thresholds));
    // A single fsync at the end would occupy the disk for seconds, and delay WAL fsyncs.
    return successor.sync();
  };
  RETURN_IF_ERROR(backend::import_database(**opened, successor, after_commit, thresholds.import_commit_bytes, source));
  if (mutant("server.snapshot_received_without_last_entries")) RETURN_IF_ERROR(without_last_key(successor));
  RETURN_IF_ERROR(complete(snapshot, successor));
  return successor.sync();
}

absl::Status import_received_snapshot(env::FileSystem& files, const std::string& path, const raft::Snapshot& snapshot,
                                      backend::Engine& successor, absl::FunctionRef<bool()> cancelled, Logger& log,
                                      const Thresholds& thresholds) {
  // The copy can be twice as large. It must not trigger the NOSPACE alarm either.
  const absl::StatusOr<env::DiskSpace> space = files.disk_space(path);
  const auto spare = consumable_bytes(files, path);
  const bool is_short = space.ok() && spare > 0 && space->available_bytes < 2 * spare + 2 * space->low_bytes();
  if (is_short) coverage_probe<"datadir.received_snapshot_consumed">();
  RETURN_IF_ERROR(import_snapshot(files, path, snapshot.metadata, successor, cancelled, thresholds,
                                  is_short ? backend::Source::consumed : backend::Source::kept));
  // A database that is ahead of its snapshot may legitimately have other members. Raft has accepted the snapshot, so it
  // can't be refused any more.
  const bool is_ahead = consistent_index_of(successor) > snapshot.metadata.index;
  const absl::StatusOr<bool> corrected =
      is_ahead ? correct_learners(successor)
               : correct_members(successor, snapshot, {}, UnknownMember::added_without_urls);
  if (corrected.value_or(false)) log.warn(kMembersCorrected, {{"path", path}});
  return corrected.status();
}

absl::StatusOr<std::unique_ptr<backend::Engine>> recover_snapshot_backend(env::FileSystem& files,
                                                                          const cluster::MemberConfig& config,
                                                                          const raft::SnapshotMetadata& snapshot,
                                                                          std::unique_ptr<backend::Engine> engine,
                                                                          Logger& log) {
  const Index consistent = consistent_index_of(*engine);
  backend::remove_imports(files, config.backend_path(),
                          consistent < snapshot.index ? std::optional(snapshot.index.value) : std::nullopt);
  if (consistent >= snapshot.index) return engine;
  const std::string snap_dir = config.snap_dir();
  const std::string path = snap_dir + "/" + wal::database_file_name(snapshot.index);
  auto present = files.exists(path);
  if (!present.ok()) return present.status();
  if (!*present) {
    backend::remove_imports(files, config.backend_path());
    return engine;
  }
  coverage_probe<"datadir.snapshot_installed_at_start">();
  log.info("recovering the backend from a received snapshot",
           {{"path", path}, {"snapshot-index", snapshot.index}, {"consistent-index", consistent}});
  auto successor = engine->resume_successor(snapshot.index.value);
  if (!successor.ok()) return successor.status();
  const absl::StatusOr<raft::Snapshot> whole = with_snap_file(files, log, snap_dir, snapshot);
  if (!whole.ok()) return absl::IsDataLoss(whole.status()) ? backend::as_corruption(whole.status()) : whole.status();
  const absl::Status imported =
      import_received_snapshot(files, path, *whole, **successor, [] { return false; }, log, config.thresholds);
  if (backend::is_corruption(imported)) {
    log.audited(Audited::deletion, LogLevel::error, "deleting a received snapshot that is corrupt",
                {{"path", path}, {"error", message(imported)}});
    files.remove(path).IgnoreError();  // the next start tries again
    successor->reset();
    backend::remove_imports(files, config.backend_path());
  }
  // The file was valid when it arrived, so even an unknown bucket is corruption. A read error may be transient, so the
  // file is kept while a database is fetched.
  if (absl::IsDataLoss(imported) || absl::IsFailedPrecondition(imported)) return backend::as_corruption(imported);
  if (absl::IsResourceExhausted(imported))
    return absl::ResourceExhaustedError(
        fmt::format("{}. Free some space; the next start continues to install the snapshot", message(imported)));
  RETURN_IF_ERROR(imported);
  RETURN_IF_ERROR((*successor)->take_place_of(*engine));
  if (absl::Status s = files.remove(path); !s.ok())
    log.warn("failed to remove an imported snapshot", {{"path", path}, {"error", message(s)}});
  return *std::move(successor);
}

bool is_known_storage_version(std::string_view text) {
  const auto version = membership::parse_version(text);
  const auto ours = membership::own_version();
  return version && !(ours.without_patch() < version->without_patch());
}

absl::StatusOr<raft::Snapshot> with_snap_file(env::FileSystem& files, Logger& log, const std::string& snap_dir,
                                              const raft::SnapshotMetadata& snapshot) {
  if (snapshot.index == Index(0)) return raft::Snapshot();
  constexpr uint64_t kFileBytesMax = uint64_t{1} << 30;
  const std::string path = snap_dir + "/" + wal::snapshot_file_name(snapshot.term, snapshot.index);
  auto bytes = env::read_file(files, path, kFileBytesMax);
  // The import happens only once, so a transient error must not disable the checks that use the file.
  if (!bytes.ok() && !absl::IsNotFound(bytes.status())) return bytes.status();
  auto decoded = bytes.ok() ? wal::decode_snapshot_file(*bytes) : absl::StatusOr<raft::Snapshot>(bytes.status());
  if (decoded.ok()) return decoded;
  // The file isn't needed: the WAL decides which snapshot is valid (WAL-14).
  log.warn("failed to read a snap file", {{"path", path}, {"error", message(decoded.status())}});
  return raft::Snapshot{.metadata = snapshot};
}

}  // namespace holdfast::datadir
