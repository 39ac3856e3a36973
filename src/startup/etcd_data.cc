#include "startup/etcd_data.h"

#include <algorithm>
#include <string>
#include <utility>

#include "apply/database_check.h"
#include "backend/backend.h"
#include "backend/bbolt_reader.h"
#include "base/errors.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/initial_cluster.h"
#include "membership/v2_store.h"
#include "membership/version.h"
#include "raft/raftpb.h"
#include "startup/member_records.h"
#include "wal/replay.h"
#include "wal/segments.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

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
  // etcdctl 3.4 restores a backend with the old cluster's term; the log has the right one.
  const bool term_fits = snapshot.term == Term(0) ? term != Term(0) : term == snapshot.term;
  if (index > snapshot.index || (index == snapshot.index && term_fits)) return absl::OkStatus();
  return successor.commit([&](backend::Engine::Writer& writer) {
    if (snapshot.index != Index(0))
      writer.put(Bucket::meta, backend::kConsistentIndexKey, number(snapshot.index.value));
    if (snapshot.term != Term(0)) writer.put(Bucket::meta, backend::kTermKey, number(snapshot.term.value));
  });
}

// Returns the snapshot from its .snap file, or without data if that is missing or damaged.
absl::StatusOr<raft::Snapshot> with_snap_file(env::FileSystem& files, Logger& log, const std::string& snap_dir,
                                              const raft::SnapshotMetadata& snapshot) {
  if (snapshot.index == Index(0)) return raft::Snapshot();
  constexpr uint64_t kFileBytesMax = uint64_t{1} << 30;
  const std::string path = snap_dir + "/" + wal::snapshot_file_name(snapshot.term, snapshot.index);
  auto bytes = env::read_file(files, path, kFileBytesMax);
  // The import happens only once, so an error that may pass must not switch off the checks that use the file.
  if (!bytes.ok() && !absl::IsNotFound(bytes.status())) return bytes.status();
  auto decoded = bytes.ok() ? wal::decode_snapshot_file(*bytes) : absl::StatusOr<raft::Snapshot>(bytes.status());
  if (decoded.ok()) return decoded;
  // The file isn't needed: the log decides which snapshot is valid (WAL-14).
  log.warn("failed to read a snap file", {{"path", path}, {"error", message(decoded.status())}});
  return raft::Snapshot{.metadata = snapshot};
}

absl::Status report_correction(const absl::StatusOr<bool>& corrected, const std::string& path, Logger& log) {
  if (corrected.value_or(false))
    log.warn("corrected the member records that etcd had stored, by Raft's configuration and etcd's v2 store",
             {{"path", path}});
  return corrected.status();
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

}  // namespace

Index consistent_index_of(backend::Engine& engine) { return Index(progress_of(engine).index); }

absl::Status import_snapshot(env::FileSystem& files, const std::string& path, const raft::SnapshotMetadata& snapshot,
                             backend::Engine& successor, absl::FunctionRef<bool()> cancelled,
                             const Thresholds& thresholds) {
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto opened = backend::BboltFile::open(*std::move(file), path);
  if (!opened.ok()) return opened.status();
  // One sync at the end would occupy the disk for seconds, and delay the syncs of the log.
  const auto sync = [&] { return cancelled() ? absl::CancelledError("the import was cancelled") : successor.sync(); };
  RETURN_IF_ERROR(backend::import_bbolt(**opened, successor, sync, thresholds.import_commit_bytes));
  if (mutant("server.snapshot_received_without_last_entries")) RETURN_IF_ERROR(without_last_key(successor));
  RETURN_IF_ERROR(complete(snapshot, successor));
  return successor.sync();
}

absl::Status import_received_snapshot(env::FileSystem& files, const std::string& path, const raft::Snapshot& snapshot,
                                      backend::Engine& successor, absl::FunctionRef<bool()> cancelled, Logger& log,
                                      const Thresholds& thresholds) {
  RETURN_IF_ERROR(import_snapshot(files, path, snapshot.metadata, successor, cancelled, thresholds));
  // A database that is ahead of its snapshot may rightly have other members. Raft has accepted the snapshot, so it
  // can't be refused any more.
  const bool is_ahead = consistent_index_of(successor) > snapshot.metadata.index;
  return report_correction(is_ahead ? correct_learners(successor)
                                    : correct_members(successor, snapshot, {}, UnknownMember::added_without_urls),
                           path, log);
}

absl::StatusOr<std::unique_ptr<backend::Engine>> recover_snapshot_backend(env::FileSystem& files,
                                                                          const std::string& snap_dir,
                                                                          const raft::SnapshotMetadata& snapshot,
                                                                          std::unique_ptr<backend::Engine> engine,
                                                                          Logger& log) {
  const Index consistent = consistent_index_of(*engine);
  if (consistent >= snapshot.index) return engine;
  const std::string path = snap_dir + "/" + wal::database_file_name(snapshot.index);
  auto present = files.exists(path);
  if (!present.ok()) return present.status();
  if (!*present) return engine;
  mark<"startup.snapshot_installed_at_start">();
  log.info("recovering the backend from a received snapshot",
           {{"path", path}, {"snapshot-index", snapshot.index}, {"consistent-index", consistent}});
  auto successor = engine->make_successor();
  if (!successor.ok()) return successor.status();
  const absl::StatusOr<raft::Snapshot> whole = with_snap_file(files, log, snap_dir, snapshot);
  if (!whole.ok()) return whole.status();
  RETURN_IF_ERROR(import_received_snapshot(files, path, *whole, **successor, [] { return false; }, log));
  RETURN_IF_ERROR((*successor)->take_place_of(*engine));
  if (absl::Status s = files.remove(path); !s.ok())
    log.warn("failed to remove a snapshot that was taken over", {{"path", path}, {"error", message(s)}});
  return *std::move(successor);
}

namespace {

using backend::BboltFile;
using backend::Bucket;

absl::Status refused(const MemberConfig& config, std::string_view why) {
  return make_status(
      absl::StatusCode::kFailedPrecondition,
      fmt::format("data directory {} was written by etcd and can't be taken over: {}. Nothing was changed.",
                  config.data_dir, why));
}

// etcd locks its log files in the same way as Holdfast.
absl::Status check_not_in_use(const wal::WalEnvironment& environment, const MemberConfig& config) {
  auto segments = wal::list_segments(environment.files, environment.logger, config.wal_path());
  if (!segments.ok()) return segments.status();
  const std::string path = config.wal_path() + "/" + segments->back().text();
  auto file = environment.files.open(path, env::OpenMode::read_write);
  if (!file.ok()) return file.status();
  const absl::Status locked = (*file)->try_lock();
  if (!absl::IsUnavailable(locked)) return locked;
  return make_status(locked.code(), fmt::format("data directory {} is in use by another process ({} is locked)",
                                                config.data_dir, path));
}

uint64_t number_of(const std::optional<std::string>& bytes) {
  return bytes && bytes->size() == sizeof(uint64_t) ? wire::read_be64(bytes->data()) : 0;
}

absl::StatusOr<std::unique_ptr<BboltFile>> open_database(env::FileSystem& files, const std::string& path) {
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  return BboltFile::open(*std::move(file), path);
}

absl::Status check_versions(BboltFile& database, const MemberConfig& config) {
  const auto ours = membership::parse_version(membership::kEtcdVersion);
  auto storage = database.get(Bucket::meta, backend::kStorageVersionKey);
  if (!storage.ok()) return storage.status();
  if (*storage && !is_known_storage_version(**storage))
    return refused(config, fmt::format("its storage version {} is newer than {}, the one of this "
                                       "server",
                                       **storage, ours->major_minor()));
  auto cluster = database.get(Bucket::cluster, membership::kClusterVersionKey);
  if (!cluster.ok()) return cluster.status();
  if (!*cluster) return absl::OkStatus();
  const auto version = membership::parse_version(**cluster);
  if (version && membership::check_not_older(*ours, *version).ok()) return absl::OkStatus();
  return refused(config, fmt::format("its cluster version {} is newer than {}, the one of this server", **cluster,
                                     ours->major_minor()));
}

// Rejects a directory that holds keys of the v2 API, as etcd does since 3.6, because they would be lost. Until 3.5,
// etcd kept them in a second store, which is in the .snap file and in the log entries after it.
absl::Status check_v2_keys(const wal::WalEnvironment& environment, const MemberConfig& config, const EtcdData& data) {
  static constexpr std::string_view kAdvice =
      "Copy what is needed to v3 keys, delete the v2 keys, and start that etcd once more with --snapshot-count=1";
  if (membership::holds_v2_user_data(data.snapshot.data.view()))
    return refused(config, fmt::format("it holds keys of etcd's v2 API, which would be lost. {}", kAdvice));
  const auto entries =
      wal::read_entries(environment, config.wal_path(), {.index = data.at.index, .term = data.at.term});
  if (!entries.ok()) return entries.status();
  for (const raft::Entry& entry : *entries) {
    if (entry.type != raft::EntryType::normal) continue;
    const auto request = membership::parse_v2_request(entry.data.view());
    if (!request || !membership::writes_v2_user_data(*request)) continue;
    return refused(config, fmt::format("its log holds keys of etcd's v2 API, which would be lost (entry {}: {} {}). {}",
                                       entry.index.value, request->method, request->path, kAdvice));
  }
  return absl::OkStatus();
}

}  // namespace

bool is_known_storage_version(std::string_view text) {
  const auto version = membership::parse_version(text);
  const auto ours = membership::parse_version(membership::kEtcdVersion);
  return version && !(ours->without_patch() < version->without_patch());
}

std::vector<membership::MemberRecord> possibly_old_peers(const wal::WalEnvironment& environment,
                                                         const MemberConfig& config) {
  const auto database = open_database(environment.files, config.snap_dir() + "/db");
  if (!database.ok()) return {};
  const auto version = membership::parse_version(
      (*database)->get(Bucket::cluster, membership::kClusterVersionKey).value_or(std::nullopt).value_or(""));
  if (version && !membership::is_too_old_for_a_peer(*version)) return {};
  // After a restore by etcdctl 3.4, the database names another cluster's members, and only the flags name these.
  auto peers = membership::founding_members(config.initial_cluster, config.initial_cluster_token)
                   .value_or(std::vector<membership::MemberRecord>());
  std::erase_if(peers, [&](const membership::MemberRecord& member) { return member.name == config.name; });
  const MemberId self = wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{}).node_id;
  std::vector<membership::MemberRecord> stored;
  for (auto cursor = (*database)->cursor(Bucket::members); cursor.ok() && cursor->next().value_or(false);)
    if (auto member = membership::parse_member(cursor->value())) stored.push_back(*std::move(member));
  if (std::erase_if(stored, [self](const membership::MemberRecord& member) { return member.id == self; }) == 0)
    return peers;
  return stored;
}

absl::StatusOr<bool> has_empty_database(env::FileSystem& files, const MemberConfig& config) {
  auto database = open_database(files, config.snap_dir() + "/db");
  if (!database.ok()) return database.status();
  const auto consistent = (*database)->get(Bucket::meta, backend::kConsistentIndexKey);
  if (!consistent.ok()) return consistent.status();
  return number_of(*consistent) == 0;
}

absl::StatusOr<bool> set_aside_empty_database(const wal::WalEnvironment& environment, const MemberConfig& config) {
  const std::string path = config.snap_dir() + "/db";
  RETURN_IF_ERROR(check_not_in_use(environment, config));
  if (auto empty = has_empty_database(environment.files, config); !empty.value_or(false)) return empty;
  const std::string aside = path + ".empty";
  RETURN_IF_ERROR(environment.files.rename(path, aside));
  RETURN_IF_ERROR(environment.files.sync_directory(config.snap_dir()));
  environment.logger.warn("an etcd was started on this data directory and left an empty database, which is not used",
                          {{"data-dir", config.data_dir}, {"renamed-to", aside}});
  return true;
}

absl::StatusOr<EtcdData> examine_etcd_data(const wal::WalEnvironment& environment, const MemberConfig& config) {
  EtcdData data;
  data.database = config.snap_dir() + "/db";
  data.source = data.database;
  const auto has_log = wal::exists(environment.files, config.wal_path());
  if (!has_log.ok()) return has_log.status();
  if (!*has_log)
    return refused(config, fmt::format("it has a database ({}) but no log in {}", data.database, config.wal_path()));
  RETURN_IF_ERROR(check_not_in_use(environment, config));
  auto newest = wal::newest_snapshot_entry(environment, config.wal_path());
  if (!newest.ok()) return newest.status();
  const wal::SnapshotRecord last = *std::move(newest);
  data.at.index = last.index;
  data.at.term = last.term;

  auto database = open_database(environment.files, data.database);
  if (!database.ok()) return database.status();
  auto consistent = (*database)->get(Bucket::meta, backend::kConsistentIndexKey);
  if (!consistent.ok()) return consistent.status();
  data.consistent = Index(number_of(*consistent));
  if (data.consistent < last.index) {
    const std::string received = config.snap_dir() + "/" + wal::database_file_name(last.index);
    auto present = environment.files.exists(received);
    if (!present.ok()) return present.status();
    if (!*present)
      return refused(config, fmt::format("database file ({} index {}) does not match with snapshot "
                                         "(index {})",
                                         data.database, data.consistent.value, last.index.value));
    data.source = received;
    data.consistent = last.index;
    database = open_database(environment.files, received);
    if (!database.ok()) return database.status();
  }
  RETURN_IF_ERROR(check_versions(**database, config));
  auto snapshot = with_snap_file(environment.files, environment.logger, config.snap_dir(),
                                 {last.conf_state.value_or(raft::ConfState()), last.index, last.term});
  if (!snapshot.ok()) return snapshot.status();
  data.snapshot = *std::move(snapshot);
  RETURN_IF_ERROR(check_v2_keys(environment, config, data));
  // Checks the whole database before anything is written.
  RETURN_IF_ERROR(apply::check_database(**database));
  return data;
}

namespace {

// Returns the term of the entry at the database's consistent index; 0 if unknown. Members before 3.5 don't store it.
Term term_at(const EtcdData& data, const StoredLog& log) {
  if (data.consistent == data.at.index) return data.at.term;
  for (const raft::Entry& entry : log.contents.entries)
    if (entry.index == data.consistent) return entry.term;
  return Term(0);
}

absl::Status check_members(const EtcdData& data, const wal::WalEnvironment& environment, const MemberConfig& config,
                           const StoredLog& log, backend::Engine& engine) {
  const auto& entries = log.contents.entries;
  const auto unapplied =
      std::ranges::find_if(entries, [&](const raft::Entry& entry) { return entry.index > data.consistent; });
  const auto corrected = correct_members(engine, data.snapshot, {entries.begin(), unapplied}, UnknownMember::refused);
  if (absl::IsFailedPrecondition(corrected.status())) return refused(config, message(corrected.status()));
  return report_correction(corrected, data.source, environment.logger);
}

absl::Status keep_database_aside(const EtcdData& data, const wal::WalEnvironment& environment,
                                 const MemberConfig& config) {
  const std::string aside = fmt::format("{}.etcd-{:016x}", data.database, data.consistent.value);
  RETURN_IF_ERROR(environment.files.rename(data.database, aside));
  RETURN_IF_ERROR(environment.files.sync_directory(config.snap_dir()));
  environment.logger.info("took over a data directory of etcd; its database is kept",
                          {{"data-dir", config.data_dir}, {"kept-path", aside}, {"consistent-index", data.consistent}});
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::unique_ptr<backend::Engine>> take_over_etcd_data(const EtcdData& data,
                                                                     const wal::WalEnvironment& environment,
                                                                     const MemberConfig& config, const StoredLog& log,
                                                                     std::unique_ptr<backend::Engine> engine) {
  const Index present = consistent_index_of(*engine);
  if (present > data.consistent)
    return refused(config, fmt::format("{} is newer (index {}) than etcd's {} (index {}); move the one "
                                       "that shall not count away",
                                       config.backend_path(), present.value, data.source, data.consistent.value));
  if (present < data.consistent || present == Index(0)) {
    environment.logger.info("taking over a data directory of etcd",
                            {{"data-dir", config.data_dir}, {"path", data.source}});
    auto successor = engine->make_successor();
    if (!successor.ok()) return successor.status();
    raft::SnapshotMetadata at;
    at.index = data.consistent;
    at.term = term_at(data, log);
    RETURN_IF_ERROR(import_snapshot(environment.files, data.source, at, **successor, [] { return false; }));
    RETURN_IF_ERROR(check_members(data, environment, config, log, **successor));
    RETURN_IF_ERROR((*successor)->take_place_of(*engine));
    engine = *std::move(successor);
  }
  RETURN_IF_ERROR(keep_database_aside(data, environment, config));
  return engine;
}

}  // namespace holdfast::startup
