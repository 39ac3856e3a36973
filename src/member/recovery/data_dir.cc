#include "recovery/data_dir.h"

#include <algorithm>
#include <optional>
#include <set>

#include "absl/cleanup/cleanup.h"
#include "backend/backend.h"
#include "backend/bbolt/bbolt_writer.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/cluster_identity.h"
#include "datadir/data_check.h"
#include "datadir/data_format.h"
#include "datadir/member_identity.h"
#include "datadir/takeover.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/v2_store.h"
#include "membership/version.h"
#include "wal/record.h"
#include "wal/snap_file.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;

constexpr env::Duration kLockPollInterval = std::chrono::milliseconds(50);

// Repeats `attempt` while it returns Unavailable.
template <class Attempt>
auto when_unlocked(const ToolEnvironment& tool, Attempt attempt) {
  const env::Instant end = tool.clock.now() + tool.lock_timeout;
  while (true) {
    auto result = attempt();
    if (!absl::IsUnavailable(result.status())) return result;
    if (tool.lock_timeout.count() != 0 && tool.clock.now() >= end) return result;
    tool.dialog.pause(kLockPollInterval);
  }
}

// Returns NotFound if the directory has no database at all.
absl::StatusOr<bool> belongs_to_etcd(const ToolEnvironment& tool, const DataDir& dir) {
  const auto found = datadir::find_databases(tool.files, dir.paths());
  if (!found.ok()) return found.status();
  if (found->backend.empty() == found->has_etcd_database) return found->has_etcd_database;
  if (found->has_etcd_database)
    return failed_precondition(fmt::format(
        "{} contains both an etcd and a Holdfast database; start holdfast on it once to select the valid one",
        dir.path));
  return absl::NotFoundError(
      fmt::format("{} isn't a data directory: there is no database in {}", dir.path, dir.paths().snap_dir()));
}

absl::StatusOr<std::unique_ptr<env::File>> lock_log(const ToolEnvironment& tool, const DataDir& dir) {
  if (!wal::exists(tool.files, dir.paths().wal_path()).value_or(true))
    return failed_precondition(
        fmt::format("there is no WAL in {}; use --wal-dir if the WAL is elsewhere", dir.paths().wal_path()));
  return datadir::lock_log(tool.wal_environment(), dir.paths());
}

absl::StatusOr<std::unique_ptr<backend::Engine>> open_backend(const ToolEnvironment& tool, const DataDir& dir) {
  const auto open_engine = [&](const std::string& path) {
    if (backend::lacks_checksums(tool.files, path).value_or(false))
      tool.print("Adding checksums to {}. The version that wrote it can't use the result.\n", path);
    return backend::open_lmdb_engine({.path = path}, tool.files, tool.process, tool.log);
  };
  RETURN_IF_ERROR(datadir::finish_conversion(tool.wal_environment(), dir.paths(), open_engine));
  return open_engine(dir.paths().backend_path());
}

absl::Status write_database(const ToolEnvironment& tool, backend::Engine::Reader& state, const std::string& path) {
  RETURN_IF_ERROR(tool.files.remove_all(path));
  auto file = tool.files.open(path, env::OpenMode::create);
  if (!file.ok()) return file.status();
  backend::BboltWriter writer(state);
  std::string piece(1 << 20, '\0');
  uint64_t written = 0;
  absl::StatusOr<size_t> size;
  for (; (size = writer.read(piece)).value_or(0) != 0; written += *size)
    RETURN_IF_ERROR((*file)->write_at(written, std::string_view(piece).substr(0, *size)));
  RETURN_IF_ERROR(size.status());
  RETURN_IF_ERROR((*file)->settle());  // so that the verification reads from the disk
  const auto result = backend::open_database_file(tool.files, path);
  return result.ok() ? (*result)->verify().status() : result.status();
}

// If a conversion is interrupted, the next start of etcd or Holdfast deletes this file (DIR-03).
std::string temporary_database(const DataDir& dir) { return dir.paths().backend_path() + ".tmp-holdfast"; }

// Writes the engine's state as etcd's database, atomically.
absl::Status replace_etcd_database(const ToolEnvironment& tool, const DataDir& dir, backend::Engine& engine) {
  RETURN_IF_ERROR(write_bbolt_file(tool, engine, temporary_database(dir)));
  return env::rename_durably(tool.files, temporary_database(dir), dir.paths().backend_path());
}

// Copies etcd's database into an engine whose files are unlinked. The WAL must be locked.
absl::StatusOr<std::unique_ptr<backend::Engine>> copy_etcd_database(const ToolEnvironment& tool, const DataDir& dir) {
  const auto source = open_database(tool, dir.paths().backend_path());
  if (!source.ok()) return source.status();
  const std::string path = dir.paths().backend_path() + ".tmp-lmdb";
  RETURN_IF_ERROR(tool.files.remove_all(path));
  auto engine =
      backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, tool.files, tool.process, tool.log);
  const absl::Status status = engine.ok() ? backend::import_database(**source, **engine) : engine.status();
  tool.warn_if_not_removed(tool.files.remove_all(path));
  backend::remove_helper_files(tool.files, path);
  if (!status.ok()) return status;
  return engine;
}

// The database of a directory. No member can start there while this object exists.
struct LockedDatabase {
  std::unique_ptr<env::File> etcd_log;      // null in a Holdfast data directory
  std::unique_ptr<backend::Engine> engine;  // for etcd, a copy
};

absl::StatusOr<LockedDatabase> lock_database(const ToolEnvironment& tool, const DataDir& dir) {
  const auto is_etcd = belongs_to_etcd(tool, dir);
  if (!is_etcd.ok()) return is_etcd.status();
  LockedDatabase database;
  if (*is_etcd) {
    auto log = when_unlocked(tool, [&] { return lock_log(tool, dir); });
    if (!log.ok()) return log.status();
    database.etcd_log = *std::move(log);
  }
  auto engine = *is_etcd ? copy_etcd_database(tool, dir) : when_unlocked(tool, [&] { return open_backend(tool, dir); });
  if (!engine.ok()) return engine.status();
  database.engine = *std::move(engine);
  return database;
}

absl::StatusOr<membership::RaftCluster> read_members(backend::Engine::Reader& state, ClusterId id) {
  membership::StoredRecords records;
  state.scan(Bucket::members, {}, {}, [&](std::string_view key, std::string_view value) {
    records.members.emplace_back(key, value);
    return true;
  });
  state.scan(Bucket::members_removed, {}, {}, [&](std::string_view key, std::string_view) {
    records.members_removed.emplace_back(key);
    return true;
  });
  std::string_view version;
  if (state.get(Bucket::cluster, membership::kClusterVersionKey, version))
    records.cluster_version = std::string(version);
  return membership::RaftCluster::from_records(id, records);
}

// Writes a snapshot at the current index. Older versions of etcd then don't read earlier WAL entries, whose types they
// may not know.
absl::Status note_snapshot(const ToolEnvironment& tool, const DataDir& dir, backend::Engine::Reader& state,
                           raft::SnapshotMetadata at) {
  auto opened = wal::Wal::open_newest(tool.wal_environment(), {}, dir.paths().wal_path(), {}, wal::omit_all);
  if (!opened.ok()) return opened.status();
  RETURN_IF_ERROR(datadir::check_log_reaches(opened->from.index + opened->contents.entries.size(), at.index));
  auto metadata = wal::decode_metadata(opened->contents.metadata);
  if (!metadata.ok()) return metadata.status();
  auto cluster = read_members(state, metadata->cluster_id);
  if (!cluster.ok()) return cluster.status();
  if (at.index <= opened->from.index) return opened->wal->close();
  at.conf_state = cluster->conf_state();
  raft::Snapshot snapshot{SharedBytes(membership::to_v2_store_json(*cluster)), at};
  wal::Snapshotter snapshotter(tool.wal_environment(), dir.paths().snap_dir());
  RETURN_IF_ERROR(snapshotter.save_snap(snapshot));
  RETURN_IF_ERROR(opened->wal->save_snapshot({at.index, at.term, at.conf_state}));
  // A snapshot is valid only up to the WAL's commit index. All applied entries are committed.
  raft::HardState hard_state = opened->contents.hard_state;
  hard_state.commit = std::max(hard_state.commit, at.index);
  RETURN_IF_ERROR(opened->wal->save(hard_state, {}, wal::Sync::always));
  return opened->wal->close();
}

absl::StatusOr<std::optional<membership::Version>> parse_target_version(const MigrateOptions& options) {
  const std::string& text = options.target_version;
  if (text.empty()) return std::nullopt;
  const auto version = membership::parse_version_or_major_minor(text);
  if (std::count(text.begin(), text.end(), '.') != 1)
    return invalid_argument(fmt::format("wrong target version format, expected \"X.Y\", got \"{}\"", text));
  if (!version) {
    const std::string major = text.substr(0, text.find('.'));
    const bool bad_major = major.empty() || major.find_first_not_of("0123456789") != std::string::npos;
    return invalid_argument(
        fmt::format("failed to parse target version: strconv.ParseInt: parsing \"{}\": invalid syntax",
                    bad_major ? major : text.substr(major.size() + 1)));
  }
  const membership::Version kOldest{3, 5, 0, {}};
  if (*version < kOldest)
    return invalid_argument(fmt::format("target version \"{}\" not supported. Minimal \"3.5\"", text));
  if (!options.force && membership::own_version().without_patch() < *version)
    return invalid_argument(fmt::format("target version \"{}\" is unknown. This release supports etcd up to {}", text,
                                        membership::kEtcdVersion));
  return version;
}

// etcd has stored the version since 3.6 (VER-05).
absl::Status set_storage_version(backend::Engine& engine, const membership::Version& version) {
  const membership::Version kFirstStored{3, 6, 0, {}};
  return engine.commit([&](backend::Engine::Writer& writer) {
    if (version < kFirstStored)
      writer.erase(backend::Bucket::meta, backend::kStorageVersionKey);
    else
      writer.put(backend::Bucket::meta, backend::kStorageVersionKey, version.to_string());
  });
}

struct StoredState {
  raft::SnapshotMetadata at;
  membership::Version version{3, 5, 0, {}};  // of the storage
  membership::Version cluster{3, 0, 0, {}};
  bool is_restored = false;  // and hasn't chosen its revision yet
};

StoredState read_stored_state(backend::Engine& engine) {
  const auto reader = engine.make_reader();
  reader->begin();
  StoredState stored;
  const backend::ConsistentIndex progress = backend::read_consistent_index(*reader);
  stored.at.index = Index(progress.index);
  stored.at.term = Term(progress.term);
  if (std::string_view text; reader->get(Bucket::meta, backend::kStorageVersionKey, text))
    stored.version = membership::parse_version(text).value_or(stored.version);
  if (std::string_view text; reader->get(Bucket::cluster, membership::kClusterVersionKey, text))
    stored.cluster = membership::parse_version(text).value_or(stored.cluster);
  if (std::string_view mark; reader->get(Bucket::meta, backend::kRestoredKey, mark)) stored.is_restored = true;
  reader->end();
  return stored;
}

absl::Status note_snapshot(const ToolEnvironment& tool, const DataDir& dir, backend::Engine& engine) {
  const raft::SnapshotMetadata at = read_stored_state(engine).at;
  const auto state = engine.make_reader();
  state->begin();
  absl::Status status = note_snapshot(tool, dir, *state, at);
  state->end();
  return status;
}

// etcd rejects a gap between segments, and wouldn't keep the witness current. The WAL must be locked.
absl::Status prepare_log_for_etcd(const ToolEnvironment& tool, const cluster::MemberConfig& paths) {
  NullLogger quiet;
  const auto segments = wal::list_segments(tool.files, quiet, paths.wal_path());
  RETURN_IF_ERROR(segments.status());
  const uint64_t first = wal::newest_run(*segments).front().sequence;
  for (const wal::SegmentName& name : *segments)
    if (name.sequence < first) RETURN_IF_ERROR(tool.files.remove(paths.wal_path() + "/" + name.text()));
  for (const wal::SegmentName& name : wal::list_replaced_segments(tool.files, paths.wal_path()))
    RETURN_IF_ERROR(tool.files.remove(fmt::format("{}/{}{}", paths.wal_path(), name.text(), wal::kReplacedSuffix)));
  RETURN_IF_ERROR(tool.files.sync_directory(paths.wal_path()));
  RETURN_IF_ERROR(tool.files.remove_all(paths.witness_path()));
  return tool.files.sync_directory(paths.member_dir());
}

// The steps of a takeover in reverse, so that Holdfast can start after each (datadir/takeover.h).
absl::Status convert_to_etcd(const ToolEnvironment& tool, const DataDir& dir, LockedDatabase database, Index applied) {
  const std::string interim = dir.paths().interim_backend_path();
  const std::string kept = fmt::format("{}.kept-{:016x}", interim, applied.value);
  RETURN_IF_ERROR(lock_log(tool, dir).status());
  const absl::Status written = write_bbolt_file(tool, *database.engine, temporary_database(dir));
  if (absl::IsResourceExhausted(written))
    return absl::ResourceExhaustedError(
        fmt::format("{}. The copy of the database needs about {}; the directory is still in Holdfast's format",
                    message(written), human_bytes(database.engine->used_bytes())));
  RETURN_IF_ERROR(written);
  const absl::Cleanup remove_copy = [&] { tool.warn_if_not_removed(tool.files.remove_all(temporary_database(dir))); };
  RETURN_IF_ERROR(note_snapshot(tool, dir, *database.engine));
  const auto log = lock_log(tool, dir);
  if (!log.ok()) return log.status();
  RETURN_IF_ERROR(prepare_log_for_etcd(tool, dir.paths()));
  RETURN_IF_ERROR(env::rename_durably(tool.files, dir.paths().backend_path(), interim));
  RETURN_IF_ERROR(env::rename_durably(tool.files, temporary_database(dir), dir.paths().backend_path()));
  RETURN_IF_ERROR(env::rename_durably(tool.files, interim, kept));
  database.engine.reset();
  backend::remove_helper_files(tool.files, dir.paths().backend_path());
  tool.print("{} is now in etcd's format; the Holdfast database is kept as {}\n", dir.path, kept);
  return absl::OkStatus();
}

// Without free space for a copy, it reclaims space as a member does (backend/backend_maintenance.h).
absl::Status repack(const ToolEnvironment& tool, backend::Engine& engine) {
  absl::Status copied = engine.defragment();
  if (!absl::IsResourceExhausted(copied)) return copied;
  absl::StatusOr<bool> punched = false;
  while (!punched.value_or(true)) punched = engine.punch_step();
  if (!punched.ok()) return absl::IsUnimplemented(punched.status()) ? copied : punched.status();
  absl::Status again = engine.defragment();
  if (!absl::IsResourceExhausted(again)) return again;
  tool.note("the free pages were returned to the file system, but the others weren't repacked: {}\n", message(again));
  return absl::OkStatus();
}

// The WAL can't be opened while it is locked. The database is read again afterwards, because etcd may have run in
// between.
absl::Status prepare_etcd_downgrade(const ToolEnvironment& tool, const DataDir& dir, LockedDatabase& database) {
  RETURN_IF_ERROR(datadir::check_log_of_etcd(tool.wal_environment(), dir.paths()));
  database.etcd_log.reset();
  RETURN_IF_ERROR(note_snapshot(tool, dir, *database.engine));
  database.engine.reset();
  auto again = lock_database(tool, dir);
  if (again.ok()) database = *std::move(again);
  return again.status();
}

// etcd ignores the marker files, so it would let the member vote.
absl::Status check_may_vote(env::FileSystem& files, const cluster::MemberConfig& paths) {
  using enum datadir::Marker;
  for (const auto& [marker, problem] : {std::pair(lacks_entries, "has lost writes that it had acknowledged"),
                                        {duplicate, "may be a clone of another member"},
                                        {retired, "has been removed from its cluster"},
                                        {contradicted, "has a different history than its cluster"},
                                        {restoring, "hasn't finished restoring a backup"}}) {
    const absl::StatusOr<bool> is_set = datadir::has_marker(files, paths, marker);
    RETURN_IF_ERROR(is_set.status());
    if (*is_set)
      return failed_precondition(fmt::format(
          "this member {} ({}), and etcd would let it vote. Nothing was migrated. Replace the member or, if "
          "the cluster has lost its quorum, rebuild it with `holdfastutl recover`",
          problem, datadir::marker_path(paths, marker)));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_database(const ToolEnvironment& tool,
                                                                     const std::string& path) {
  if (("/" + path).ends_with("/member/snap/db"))
    RETURN_IF_ERROR(
        datadir::check_data_format(tool.files, {.data_dir = env::parent_of(env::parent_of(env::parent_of(path)))}));
  if (("/" + path).ends_with("/db") && !tool.files.exists(path).value_or(true)) {
    const std::string early = path.substr(0, path.size() - 2) + "holdfast.lmdb";
    if (tool.files.exists(early).value_or(true)) return backend::open_database_file(tool.files, early);
  }
  return backend::open_database_file(tool.files, path);
}

cluster::OpenBackendFile backend_reader(const ToolEnvironment& tool) {
  return [&files = tool.files](const std::string& path) { return backend::open_lmdb_file(files, path); };
}

absl::Status defragment(const ToolEnvironment& tool, const DataDir& dir) {
  const auto owners = tool.host.preserve_owners(dir.directories());
  const auto database = lock_database(tool, dir);
  if (!database.ok()) return database.status();
  if (!database->etcd_log) RETURN_IF_ERROR(datadir::store_data_format(tool.files, dir.paths()));
  absl::Status status =
      database->etcd_log ? replace_etcd_database(tool, dir, *database->engine) : repack(tool, *database->engine);
  if (status.ok() && !database->engine->corruption().empty())
    tool.note("the database still has corrupt records; see `holdfastutl check`\n");
  if (status.ok()) tool.note("finished defragmenting directory {}\n", dir.path);
  return status;
}

absl::Status migrate_to_etcd(const ToolEnvironment& tool, const DataDir& dir, const MigrateOptions& options) {
  const auto target = parse_target_version(options);
  if (!target.ok()) return target.status();
  RETURN_IF_ERROR(datadir::check_same_cluster(tool.wal_environment(), dir.paths()));
  const auto owners = tool.host.preserve_owners(dir.directories());
  auto database = lock_database(tool, dir);
  if (!database.ok()) return database.status();
  RETURN_IF_ERROR(check_may_vote(tool.files, dir.paths()));
  // A missing WAL is reported later, with advice about --wal-dir.
  if (wal::exists(tool.files, dir.paths().wal_path()).value_or(true))
    if (const absl::Status log = datadir::check_log_intact(tool.files, dir.paths()); !log.ok())
      return make_status(
          log.code(),
          fmt::format("{}. Nothing was migrated. `holdfastutl check {}` says whether a start repairs the WAL",
                      message(log), dir.path));
  const StoredState stored = read_stored_state(*database->engine);
  if (stored.is_restored)
    return failed_precondition(
        "this directory was restored, and gets its revision at its first start. Nothing was migrated. Start Holdfast "
        "on "
        "it once, or restore the snapshot with etcd's etcdutl");
  const membership::Version version = target->value_or(stored.version);
  const bool is_etcd = database->etcd_log != nullptr;
  const bool changes = version != stored.version;
  if (is_etcd && stored.at.term == Term(0) && !options.force)
    return failed_precondition("the database is older than etcd 3.5: start etcd 3.5 or Holdfast on it first");
  if (!is_etcd && *target && version < stored.cluster && !options.force)
    return failed_precondition(
        fmt::format("etcd {0} wouldn't start there, because the cluster's version is {1}. Nothing was migrated. Lower "
                    "it first with "
                    "`holdfastctl downgrade enable`, one minor version at a time",
                    version.major_minor(), stored.cluster.major_minor()));
  absl::Status status;
  if (is_etcd && version < stored.version) status = prepare_etcd_downgrade(tool, dir, *database);
  if (status.ok() && changes) status = set_storage_version(*database->engine, version);
  if (status.ok() && changes && is_etcd) status = replace_etcd_database(tool, dir, *database->engine);
  if (status.ok() && !is_etcd) status = convert_to_etcd(tool, dir, *std::move(database), stored.at.index);
  if (!status.ok()) return status;
  RETURN_IF_ERROR(datadir::store_cluster_of_database(tool.files, dir.paths(), {}));  // etcd wouldn't keep it current
  const char* changed = options.force ? "forcefully set storage version" : "updated storage version";
  tool.note("{}\t{{\"storage-version\": \"{}\"}}\n", changes ? changed : "storage version up-to-date",
            version.major_minor());
  return absl::OkStatus();
}

absl::Status write_bbolt_file(const ToolEnvironment& tool, backend::Engine& engine, const std::string& path) {
  const auto state = engine.make_reader();
  state->begin();
  absl::Status status = write_database(tool, *state, path);
  state->end();
  if (!status.ok()) tool.warn_if_not_removed(tool.files.remove_all(path));
  return status;
}

}  // namespace holdfast::recovery
