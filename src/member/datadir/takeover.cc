#include "datadir/takeover.h"

#include <algorithm>
#include <map>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "api/command.h"
#include "apply/database_check.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "backend/memory_engine.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/data_check.h"
#include "datadir/member_identity.h"
#include "datadir/member_records.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "membership/v2_store.h"
#include "membership/version.h"
#include "wal/replay.h"
#include "wal/segments.h"
#include "wal/snap_file.h"

namespace holdfast::datadir {

namespace {

using backend::Bucket;
using backend::DatabaseFile;

absl::Status refused(const cluster::MemberConfig& config, std::string_view why) {
  return make_status(
      absl::StatusCode::kFailedPrecondition,
      fmt::format("data directory {} was written by etcd and can't be converted: {}. Nothing was changed.",
                  config.data_dir, why));
}

absl::Status check_versions(DatabaseFile& database, const cluster::MemberConfig& config) {
  const auto ours = membership::own_version();
  const auto stored = database.get(Bucket::meta, backend::kStorageVersionKey);
  if (!stored.ok()) return stored.status();
  if (const std::string storage = stored->value_or(""); !storage.empty() && !is_known_storage_version(storage))
    return refused(config,
                   fmt::format("its storage version {} is newer than this server's, {}", storage, ours.major_minor()));
  const auto recorded = database.get(Bucket::cluster, membership::kClusterVersionKey);
  if (!recorded.ok()) return recorded.status();
  const std::string cluster = recorded->value_or("");
  const auto version = membership::parse_version(cluster);
  if (cluster.empty() || (version && membership::check_not_older(ours, *version).ok())) return absl::OkStatus();
  return refused(config,
                 fmt::format("its cluster version {} is newer than this server's, {}", cluster, ours.major_minor()));
}

// Rejects a directory that holds keys of the v2 API, as etcd does since 3.6, because they would be lost. Until 3.5,
// etcd kept them in a second store, which is in the .snap file and in the log entries after it.
absl::Status check_v2_keys(const cluster::MemberConfig& config, const EtcdData& data) {
  static constexpr std::string_view kAdvice =
      "Copy what is needed to v3 keys, delete the v2 keys, and start that etcd once more with --snapshot-count=1";
  if (membership::holds_v2_user_data(data.snapshot.data.view()))
    return refused(config, fmt::format("it holds keys of etcd's v2 API, which would be lost. {}", kAdvice));
  for (const raft::Entry& entry : data.entries) {
    if (entry.type != raft::EntryType::normal) continue;
    const auto request = membership::parse_v2_request(entry.data.view());
    if (!request || !membership::writes_v2_user_data(*request)) continue;
    return refused(config, fmt::format("its WAL holds keys of etcd's v2 API, which would be lost (entry {}: {} {}). {}",
                                       entry.index.value, request->method, request->path, kAdvice));
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> correct_members(const cluster::MemberConfig& config, const EtcdData& data,
                                     backend::Engine& engine) {
  auto corrected = correct_members(engine, data.snapshot, data.entries, UnknownMember::refused);
  if (absl::IsFailedPrecondition(corrected.status())) return refused(config, message(corrected.status()));
  return corrected;
}

// Tries the correction of the member records on a copy in memory.
absl::Status check_members(DatabaseFile& database, const cluster::MemberConfig& config, EtcdData& data) {
  const auto image = std::make_shared<backend::MemoryImage>();
  for (const Bucket bucket : {Bucket::members, Bucket::members_removed, Bucket::meta})
    RETURN_IF_ERROR(database.for_each(bucket, [&](const DatabaseFile::Cursor& at) {
      image->state->buckets[static_cast<size_t>(bucket)].emplace(at.key(), at.value());
      return absl::OkStatus();
    }));
  data.mismatch.Update(correct_members(config, data, *backend::make_memory_engine(image)).status());
  for (const auto& [key, value] : image->state->buckets[static_cast<size_t>(Bucket::members)])
    if (auto member = membership::parse_member(value)) data.members.push_back(*std::move(member));
  const auto version = database.get(Bucket::cluster, membership::kClusterVersionKey);
  if (version.ok()) data.cluster_version = membership::parse_version(version->value_or(""));
  return version.status();
}

// etcd's directory doesn't name its cluster, but its members do. Those of the .snap file count too, because old restore
// tools leave another cluster's members in the database (VD-36).
absl::Status check_log_knows_members(DatabaseFile& database, const cluster::MemberConfig& config,
                                     const wal::SnapshotRecord& last, const EtcdData& data) {
  std::set<MemberId> known = members_of(last.conf_state.value_or(raft::ConfState()), {});
  if (known.empty() && last.index != Index(0)) return absl::OkStatus();  // an etcd 3.4 WAL
  for (const raft::Entry& entry : data.entries)
    if (entry.type == raft::EntryType::conf_change)
      if (const auto change = raft::decode_conf_change(entry.data); change.ok()) known.insert(change->node_id);
  std::set<MemberId> stored;
  if (!data.snapshot.data.empty()) stored = members_of(data.snapshot.metadata.conf_state, {});
  RETURN_IF_ERROR(database.for_each(Bucket::members, [&](const DatabaseFile::Cursor& at) {
    stored.insert(membership::parse_member_key(at.key()).value_or(MemberId()));
    return absl::OkStatus();
  }));
  if (stored.empty() || known.empty() || std::ranges::any_of(stored, [&](MemberId id) { return known.contains(id); }))
    return absl::OkStatus();
  return make_needs_new_id(refused(
      config, fmt::format("the WAL in {} lists none of the database's members, so it belongs to another cluster",
                          config.wal_path())));
}

absl::StatusOr<wal::SnapshotRecord> last_snapshot(const wal::WalEnvironment& environment,
                                                  const cluster::MemberConfig& config) {
  const auto snapshots = wal::valid_snapshot_entries(environment, config.wal_path());
  if (!snapshots.ok()) return snapshots.status();
  wal::SnapshotRecord last;
  for (const wal::SnapshotRecord& snapshot : *snapshots)
    if (snapshot.index > last.index) last = snapshot;
  return last;
}

bool writes_keys(const raft::Entry& entry) {
  return entry.type == raft::EntryType::normal && (api::begins_with(entry.data.view(), api::Command::put) ||
                                                   api::begins_with(entry.data.view(), api::Command::txn));
}

// Raft holds unapplied entries in memory. Holdfast limits them, but an etcd leader without a quorum doesn't.
absl::Status check_unapplied_fit(const cluster::MemberConfig& config, uint64_t bytes) {
  if (bytes <= config.thresholds.unapplied_entry_bytes()) return absl::OkStatus();
  return refused(config, fmt::format("its WAL has {} MiB of unapplied entries. Run etcd with a quorum until it has "
                                     "applied them, or give every member at least {} MiB of memory",
                                     bytes >> 20, (4 * bytes >> 20) + 1));
}

// Fills in `data.snapshot` and `data.entries`, without the payloads of Put and Txn.
absl::Status read_log_from(const wal::SnapshotRecord& last, const wal::WalEnvironment& environment,
                           const cluster::MemberConfig& config, EtcdData& data) {
  auto snapshot = with_snap_file(environment.files, environment.logger, config.snap_dir(),
                                 {last.conf_state.value_or(raft::ConfState()), last.index, last.term});
  if (!snapshot.ok()) return snapshot.status();
  data.snapshot = *std::move(snapshot);
  std::map<Index, size_t> unapplied;  // the sizes of their payloads
  const auto omits_payload = [&](const raft::Entry& entry) {
    unapplied.erase(unapplied.lower_bound(entry.index), unapplied.end());  // overwritten
    if (entry.index > data.consistent) unapplied[entry.index] = entry.data.size();
    return writes_keys(entry);
  };
  auto entries =
      wal::read_entries(environment, config.wal_path(), {.index = last.index, .term = last.term}, omits_payload);
  if (!entries.ok()) return entries.status();
  data.entries = *std::move(entries);
  uint64_t unapplied_bytes = 0;
  for (const auto& [index, bytes] : unapplied) unapplied_bytes += bytes;
  return check_unapplied_fit(config, unapplied_bytes);
}

absl::Status examine_source(DatabaseFile& database, const wal::WalEnvironment& environment,
                            const cluster::MemberConfig& config, const wal::SnapshotRecord& last, EtcdData& data) {
  RETURN_IF_ERROR(check_versions(database, config));
  RETURN_IF_ERROR(read_log_from(last, environment, config, data));
  RETURN_IF_ERROR(check_log_knows_members(database, config, last, data));
  RETURN_IF_ERROR(check_v2_keys(config, data));
  data.mismatch = check_log_reaches(data.entries.empty() ? last.index : data.entries.back().index, data.consistent);
  std::erase_if(data.entries, [&](const raft::Entry& entry) { return entry.index > data.consistent; });
  RETURN_IF_ERROR(apply::check_database(database, &data.converted_bytes));
  data.digest = database.digest();
  return check_members(database, config, data);
}

absl::Status check_space(env::FileSystem& files, const std::string& directory, uint64_t bytes) {
  const auto space = files.disk_space(directory);
  if (!space.ok()) return absl::IsUnimplemented(space.status()) ? absl::OkStatus() : space.status();
  // With less, the member would raise the NOSPACE alarm, which stops the writes of the whole cluster.
  const uint64_t needed = bytes + space->low_bytes();
  if (space->available_bytes >= needed) return absl::OkStatus();
  return absl::ResourceExhaustedError(
      fmt::format("no space left on device: the conversion needs {} more in {}, for a copy of the database and for the "
                  "WAL. Nothing was changed, and etcd can still start there",
                  human_bytes(static_cast<int64_t>(needed - space->available_bytes)), directory));
}

// Step 1.
absl::Status convert(const EtcdData& data, const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                     backend::Engine& engine) {
  environment.logger.audited(Audited::restore, LogLevel::info, "converting an etcd data directory",
                             {{"data-dir", config.data_dir}, {"path", data.source}});
  const auto successor = engine.make_successor();
  if (!successor.ok()) return successor.status();
  // Members before 3.5 don't store the term.
  const raft::SnapshotMetadata at{
      .index = data.consistent, .term = data.entries.empty() ? data.snapshot.metadata.term : data.entries.back().term};
  RETURN_IF_ERROR(import_snapshot(
      environment.files, data.source, at, **successor, [] { return false; }, config.thresholds, backend::Source::kept,
      data.digest));
  const absl::StatusOr<bool> corrected = correct_members(config, data, **successor);
  if (!corrected.ok()) return corrected.status();
  if (*corrected) environment.logger.warn(kMembersCorrected, {{"path", data.source}});
  RETURN_IF_ERROR(check_space_for_takeover(environment.files, config, 0));
  return (*successor)->take_place_of(engine);
}

// An etcd that is started by mistake where only holdfast.lmdb exists creates an empty database, and then exits.
absl::StatusOr<bool> set_aside_if_empty(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const auto database = backend::open_database_file(environment.files, config.backend_path());
  if (!database.ok()) return database.status();
  const auto applied = consistent_index_of(**database);
  if (!applied.ok()) return applied.status();
  if (*applied != Index(0)) return false;
  const std::string aside = config.backend_path() + ".empty";
  RETURN_IF_ERROR(env::rename_durably(environment.files, config.backend_path(), aside));
  environment.logger.audited(Audited::deletion, LogLevel::warn,
                             "etcd was started on this data directory and left an empty database, which is not used",
                             {{"data-dir", config.data_dir}, {"renamed-to", aside}});
  return true;
}

// Returns the consistent index of holdfast.lmdb; 0 if there is none.
absl::StatusOr<Index> interim_index(env::FileSystem& files, const cluster::MemberConfig& config,
                                    const cluster::OpenEngine& open_engine) {
  const auto exists = files.exists(config.interim_backend_path());
  if (!exists.ok()) return exists.status();
  if (!*exists) return Index(0);
  const auto engine = open_engine(config.interim_backend_path());
  if (!engine.ok()) return engine.status();
  return consistent_index_of(**engine);
}

// Renames holdfast.lmdb to db, if it exists. `prepare` runs first, while no other process has either file open.
absl::Status rename_interim(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            absl::FunctionRef<absl::Status(const std::string& path)> prepare) {
  const std::string interim = config.interim_backend_path();
  if (const auto exists = environment.files.exists(interim); !exists.value_or(false)) return exists.status();
  for (const std::string& path : {interim, config.backend_path()})
    if (backend::is_in_use(environment.files, path))
      return absl::UnavailableError(fmt::format("backend: {} is in use by another process", path));
  RETURN_IF_ERROR(prepare(interim));
  backend::remove_helper_files(environment.files, interim);
  return env::rename_durably(environment.files, interim, config.backend_path());
}

}  // namespace

absl::Status check_log_of_etcd(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const auto last = last_snapshot(environment, config);
  if (!last.ok()) return last.status();
  EtcdData data{.consistent = Index(UINT64_MAX)};  // unapplied entries don't matter here
  RETURN_IF_ERROR(read_log_from(*last, environment, config, data));
  const auto database = backend::open_database_file(environment.files, config.backend_path());
  return database.ok() ? check_log_knows_members(**database, config, *last, data) : database.status();
}

bool is_foreign_log(const absl::Status& status) { return absl::IsFailedPrecondition(status) && needs_new_id(status); }

absl::StatusOr<EtcdData> examine_etcd_data(const wal::WalEnvironment& environment,
                                           const cluster::MemberConfig& config) {
  const auto found = last_snapshot(environment, config);
  if (!found.ok()) return found.status();
  const wal::SnapshotRecord& last = *found;
  EtcdData data{.source = config.backend_path()};
  auto database = backend::open_database_file(environment.files, data.source);
  if (!database.ok()) return database.status();
  const auto consistent = consistent_index_of(**database);
  if (!consistent.ok()) return (*database)->confirm(consistent.status());
  data.consistent = *consistent;
  if (data.consistent < last.index) {
    const std::string received = config.snap_dir() + "/" + wal::database_file_name(last.index);
    database = backend::open_database_file(environment.files, received);
    if (absl::IsNotFound(database.status()))
      return refused(config, fmt::format("database file ({} index {}) does not match with snapshot (index {})",
                                         data.source, data.consistent.value, last.index.value));
    if (!database.ok()) return database.status();
    data.source = received;
    data.consistent = last.index;
  }
  RETURN_IF_ERROR((*database)->confirm(examine_source(**database, environment, config, last, data)));
  return data;
}

absl::Status check_space_for_takeover(env::FileSystem& files, const cluster::MemberConfig& config, uint64_t bytes) {
  const uint64_t segment = config.wal_segment_bytes;
  RETURN_IF_ERROR(check_space(files, config.snap_dir(), bytes + (config.wal_dir.empty() ? segment : 0)));
  return config.wal_dir.empty() ? absl::OkStatus() : check_space(files, config.wal_dir, segment);
}

absl::Status take_over_etcd_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                 const cluster::OpenEngine& open_engine,
                                 absl::FunctionRef<absl::Status(raft::EntryId applied)> open_log) {
  env::FileSystem& files = environment.files;
  const std::string database = config.backend_path(), interim = config.interim_backend_path();
  const auto has_log = wal::exists(files, config.wal_path());
  if (!has_log.ok()) return has_log.status();
  if (!*has_log)
    return refused(config, fmt::format("it has a database ({}) but no WAL in {}", database, config.wal_path()));
  auto lock = lock_log(environment, config);
  if (!lock.ok()) return lock.status();
  const auto present = interim_index(files, config, open_engine);
  if (!present.ok()) return present.status();
  if (*present > Index(0)) {
    if (const auto aside = set_aside_if_empty(environment, config); aside.value_or(true)) return aside.status();
  }
  const auto data = examine_etcd_data(environment, config);
  if (!data.ok()) return data.status();
  RETURN_IF_ERROR(data->mismatch);
  if (*present > data->consistent)
    return refused(config, fmt::format("{} is newer (index {}) than etcd's {} (index {}); move the obsolete one away",
                                       interim, present->value, data->source, data->consistent.value));
  const auto remove_copy = [&] {
    files.remove_all(interim).IgnoreError();
    backend::remove_helper_files(files, interim);
  };
  remove_copy();
  RETURN_IF_ERROR(check_space_for_takeover(files, config, data->converted_bytes));
  const std::string aside = fmt::format("{}.etcd-{:016x}", database, data->consistent.value);
  {
    absl::Cleanup undo = remove_copy;
    const auto engine = open_engine(interim);
    if (!engine.ok()) return engine.status();
    RETURN_IF_ERROR(convert(*data, environment, config, **engine));
    lock->reset();
    RETURN_IF_ERROR(open_log({data->entries.empty() ? Term() : data->entries.back().term, data->consistent}));
    RETURN_IF_ERROR(files.sync_directory(config.snap_dir()));
    std::move(undo).Cancel();
  }
  // With a hard link, start scripts find a db at every moment.
  RETURN_IF_ERROR(files.remove_all(aside));
  if (!files.link(database, aside).ok()) RETURN_IF_ERROR(files.rename(database, aside));
  RETURN_IF_ERROR(files.sync_directory(config.snap_dir()));
  RETURN_IF_ERROR(rename_interim(environment, config, [](const std::string&) { return absl::OkStatus(); }));
  environment.logger.info(
      "converted an etcd data directory; its database is kept",
      {{"data-dir", config.data_dir}, {"kept-path", aside}, {"consistent-index", data->consistent}});
  return absl::OkStatus();
}

absl::Status finish_conversion(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                               const cluster::OpenEngine& open_engine) {
  return rename_interim(environment, config, [&](const std::string& path) -> absl::Status {
    ASSIGN_OR_RETURN(const bool is_old, backend::lacks_checksums(environment.files, path));
    return is_old ? open_engine(path).status() : absl::OkStatus();
  });
}

absl::StatusOr<std::unique_ptr<env::File>> lock_log(const wal::WalEnvironment& environment,
                                                    const cluster::MemberConfig& config) {
  const auto segments = wal::list_segments(environment.files, environment.logger, config.wal_path());
  if (!segments.ok()) return segments.status();
  const std::string path = config.wal_path() + "/" + segments->back().text();
  auto file = environment.files.open(path, env::OpenMode::read_write);
  absl::Status locked = file.ok() ? (*file)->try_lock() : file.status();
  if (absl::IsUnavailable(locked))
    return absl::UnavailableError(
        fmt::format("data directory {} is in use by another process ({} is locked)", config.data_dir, path));
  if (!locked.ok()) return locked;
  return file;
}

}  // namespace holdfast::datadir
