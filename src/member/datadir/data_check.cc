#include "datadir/data_check.h"

#include "apply/alarm_store.h"
#include "apply/database_check.h"
#include "backend/backend.h"
#include "backend/database_file.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/wire.h"
#include "datadir/cluster_identity.h"
#include "datadir/data_format.h"
#include "datadir/snapshot_import.h"
#include "datadir/takeover.h"
#include "fmt/format.h"
#include "membership/initial_cluster.h"
#include "membership/version.h"
#include "wal/record.h"
#include "wal/replay.h"
#include "wal/salvaged_log.h"
#include "wal/segment_scrub.h"
#include "wal/segments.h"
#include "wal/snap_file.h"

namespace holdfast::datadir {

namespace {

uint64_t number_of(const std::optional<std::string>& bytes) {
  return bytes && bytes->size() == sizeof(uint64_t) ? wire::read_be64(bytes->data()) : 0;
}

bool is_log_locked(const wal::WalEnvironment& environment, const cluster::MemberConfig& config) {
  const auto segments = wal::list_segments(environment.files, environment.logger, config.wal_path());
  if (!segments.ok()) return false;
  const auto file = environment.files.open(config.wal_path() + "/" + segments->back().text(), env::OpenMode::read);
  return file.ok() && (*file)->find_lock().value_or(std::nullopt).has_value();
}

absl::Status scrub_log(env::FileSystem& files, const cluster::MemberConfig& config) {
  for (uint64_t sequence = 0, last = UINT64_MAX; sequence <= last;) {
    const auto segment = wal::SegmentScrub::open(files, config.wal_path(), config.witness_path(), sequence);
    if (!segment.ok() || *segment == nullptr) return segment.status();
    RETURN_IF_ERROR((*segment)->step(SIZE_MAX).status());
    sequence = (*segment)->sequence() + 1;
    last = std::min(last, (*segment)->last_sequence());
  }
  return absl::OkStatus();
}

// Reads the WAL like reopen_log(), but without repairing or locking it.
absl::StatusOr<StoredLog> read_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                   bool is_in_use, const wal::OmitsPayload& omits_payload) {
  RETURN_IF_ERROR(is_in_use ? scrub_log(environment.files, config) : check_log_intact(environment.files, config));
  const auto from = wal::newest_snapshot_entry(environment, config.wal_path());
  if (!from.ok()) return from.status();
  auto state = wal::verify(environment, config.wal_path(), *from);
  if (!state.ok()) return state.status();
  auto entries = wal::read_entries(environment, config.wal_path(), *from, omits_payload);
  if (!entries.ok()) return entries.status();
  StoredLog log;
  log.reopened = true;
  log.snapshot.index = from->index;
  log.snapshot.term = from->term;
  log.contents.hard_state = *state;
  log.contents.entries = *std::move(entries);
  return log;
}

absl::StatusOr<StoredPeers> read_members(backend::DatabaseFile& database) {
  const auto version = database.get(backend::Bucket::cluster, membership::kClusterVersionKey);
  if (!version.ok()) return version.status();
  StoredPeers all{.cluster_version = membership::parse_version(version->value_or(""))};
  RETURN_IF_ERROR(database.for_each(backend::Bucket::members, [&](const backend::DatabaseFile::Cursor& at) {
    if (auto member = membership::parse_member(at.value())) all.members.push_back(*std::move(member));
    return absl::OkStatus();
  }));
  return all;
}

// Checks all records of Holdfast's database, and records the last applied entry in `check`.
absl::Status read_backend(backend::DatabaseFile& database, const std::string& path, DataCheck& check,
                          uint64_t& converted_bytes) {
  const auto index = consistent_index_of(database);
  const auto term = database.get(backend::Bucket::meta, backend::kTermKey);
  const auto version = database.get(backend::Bucket::meta, backend::kStorageVersionKey);
  for (const absl::Status& status : {index.status(), term.status(), version.status()}) RETURN_IF_ERROR(status);
  if (const std::string text = version->value_or(""); !text.empty() && !is_known_storage_version(text))
    return failed_precondition(fmt::format("the storage version {} of {} is newer than this server's, {}", text, path,
                                           membership::kEtcdVersion));
  RETURN_IF_ERROR(apply::check_database(database, &converted_bytes));
  const auto all = read_members(database);
  if (!all.ok()) return all.status();
  check.members = all->members;
  check.cluster_version = all->cluster_version;
  check.applied = *index;
  check.applied_term = Term(number_of(*term));
  check.backend_file = path;
  check.other_state = database.corruption_in_other_state();
  return absl::OkStatus();
}

// Reads the database that startup would use, and describes it in `check`.
absl::Status read_database(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                           const cluster::OpenBackendFile& open_backend, const DataDirectory& directory,
                           DataCheck& check) {
  if (!directory.backend.empty()) {
    const auto ours = open_backend(directory.backend);
    if (!ours.ok()) return ours.status();
    ASSIGN_OR_RETURN(check.lacks_checksums, backend::lacks_checksums(environment.files, directory.backend));
    uint64_t bytes = 0;
    const absl::Status status = (*ours)->confirm(read_backend(**ours, directory.backend, check, bytes));
    if (check.lacks_checksums)
      check.checksums = backend::is_corruption(status)
                            ? failed_precondition(
                                  "a database without checksums can't be repaired. Check the disk, and then replace "
                                  "this member or restore a snapshot")
                            : backend::check_space_for_copy(environment.files, directory.backend, bytes);
    RETURN_IF_ERROR(status);
    if (!directory.has_etcd_database) return absl::OkStatus();
    const auto theirs = backend::open_database_file(environment.files, config.backend_path());
    const absl::StatusOr<Index> applied = theirs.ok() ? consistent_index_of(**theirs) : theirs.status();
    if (!applied.ok() || (*applied == Index(0) && check.applied > Index(0))) return applied.status();
  }
  check.is_etcd = true;
  const auto data = examine_etcd_data(environment, config);
  if (!data.ok()) return data.status();
  if (check.applied > data->consistent)
    return failed_precondition(fmt::format("{} is newer than etcd's {}", directory.backend, data->source));
  check.applied = data->consistent;
  check.applied_term = Term(0);
  check.both = data->mismatch;
  check.takeover_bytes = data->converted_bytes;
  check.members = data->members;
  check.cluster_version = data->cluster_version;
  check.bbolt_file = data->source;
  return absl::OkStatus();
}

absl::Status no_log(const cluster::MemberConfig& config) {
  return absl::NotFoundError(fmt::format(
      "there is no write-ahead log in {}, so this isn't the data directory of a member", config.wal_path()));
}

absl::Status no_database(const cluster::MemberConfig& config) {
  return backend::corruption_error(fmt::format("database file ({}) of the backend is missing", config.backend_path()));
}

}  // namespace

absl::StatusOr<DataDirectory> find_databases(env::FileSystem& files, const cluster::MemberConfig& config) {
  using backend::FileFormat;
  RETURN_IF_ERROR(check_data_format(files, config));
  const auto has_interim = files.exists(config.interim_backend_path());
  if (!has_interim.ok()) return has_interim.status();
  const auto format = backend::format_of(files, config.backend_path());
  if (!format.ok()) return format.status();
  DataDirectory found{.has_etcd_database = *format == FileFormat::bbolt};
  if (*has_interim && (*format == FileFormat::lmdb || *format == FileFormat::unknown))
    return failed_precondition(fmt::format("there are two databases, {} and {}; move the obsolete one away",
                                           config.backend_path(), config.interim_backend_path()));
  if (*has_interim)
    found.backend = config.interim_backend_path();
  else if (*format != FileFormat::missing && *format != FileFormat::bbolt)
    found.backend = config.backend_path();
  return found;
}

absl::StatusOr<DataDirectory> inspect_data_directory(env::FileSystem& files, const cluster::MemberConfig& config) {
  auto result = find_databases(files, config);
  if (!result.ok()) return result;
  const auto has_log = wal::exists(files, config.wal_path());
  if (!has_log.ok()) return has_log.status();
  result->has_log = *has_log;
  if (result->has_log && result->backend.empty() && !result->has_etcd_database) return no_database(config);
  return result;
}

Index last_index(const StoredLog& log) {
  return log.contents.entries.empty() ? log.snapshot.index : log.contents.entries.back().index;
}

absl::StatusOr<Index> consistent_index_of(backend::DatabaseFile& database) {
  const auto bytes = database.get(backend::Bucket::meta, backend::kConsistentIndexKey);
  if (!bytes.ok()) return bytes.status();
  return Index(number_of(*bytes));
}

// The database is committed only after the WAL is fsynced, so in this case the disk has lost fsynced data. This member
// may have acknowledged entries and given votes that it no longer knows. It would also skip the entries that replace
// the lost ones, because its database already has their indexes. etcd doesn't check this.
absl::Status check_log_reaches(Index last, Index consistent_index) {
  if (consistent_index <= last) return absl::OkStatus();
  return wal::fault_status(wal::Fault::corrupt,
                           fmt::format("the WAL ends at index {}, before what the database has applied (index {}); "
                                       "entries that were fsynced are lost: remove this member and add it again",
                                       last.value, consistent_index.value));
}

absl::Status check_log_matches(const StoredLog& log, Index consistent_index, const std::string& backend_path) {
  if (consistent_index < log.snapshot.index)
    return backend::corruption_error(fmt::format("database file ({} index {}) does not match with snapshot (index {})",
                                                 backend_path, consistent_index.value, log.snapshot.index.value));
  return log.reopened ? check_log_reaches(last_index(log), consistent_index) : absl::OkStatus();
}

absl::Status check_log_intact(env::FileSystem& files, const cluster::MemberConfig& config) {
  NullLogger quiet;
  const auto segments = wal::list_segments(files, quiet, config.wal_path());
  RETURN_IF_ERROR(segments.status());
  const auto log = wal::salvage(files, config.wal_path(), config.witness_path(),
                                wal::newest_run(*segments).front().sequence, wal::kNoEntries);
  return log.ok() ? log->corruption : log.status();
}

bool has_diverged(env::FileSystem& files, const cluster::MemberConfig& config, MemberId self,
                  const std::string& database_path) {
  bool has_alarm = false;
  // A member whose ID is unknown may be the one that any alarm names.
  const auto check_alarm = [&](const auto& at) {
    wire::Reader alarm(at.key());  // an etcdserverpb.AlarmMember
    if (wire::Field member, type; alarm.next(member) && alarm.next(type))
      has_alarm |=
          type.varint == static_cast<uint64_t>(apply::AlarmType::corrupt) && (!self || member.varint == self.value);
    return absl::OkStatus();
  };
  const std::string path = database_path.empty() ? config.backend_path() : database_path;
  auto database = backend::open_corrupt_lmdb_file(files, path);
  if (absl::IsFailedPrecondition(database.status()) && !backend::is_corruption(database.status()))
    database = backend::open_database_file(files, path);  // etcd's, or one without checksums
  const absl::Status read =
      database.ok() ? (*database)->for_each(backend::Bucket::alarm, check_alarm) : database.status();
  // A file that is missing or corrupt has no more alarms to show.
  if (!read.ok() && !absl::IsNotFound(read) && !absl::IsFailedPrecondition(read) && !backend::is_corruption(read))
    return true;
  return has_alarm || files.exists(backend::divergence_path(config.backend_path())).value_or(true);
}

absl::StatusOr<DataCheck> check_data_directory(const wal::WalEnvironment& environment,
                                               const cluster::MemberConfig& config,
                                               const cluster::OpenBackendFile& open_backend) {
  const auto directory = inspect_data_directory(environment.files, config);
  if (!directory.ok()) return directory.status();
  if (!directory->has_log) return no_log(config);
  const absl::StatusOr<bool> is_marked = environment.files.exists(backend::divergence_path(config.backend_path()));
  RETURN_IF_ERROR(is_marked.status());
  absl::StatusOr<DataCheck> check = read_data_directory(environment, config, open_backend);
  if (check.ok() && *is_marked)
    check->database.Update(backend::corruption_error("the database differs from that of the other members"));
  return check;
}

absl::StatusOr<DataCheck> read_data_directory(const wal::WalEnvironment& environment,
                                              const cluster::MemberConfig& config,
                                              const cluster::OpenBackendFile& open_backend,
                                              const wal::OmitsPayload& omits_payload) {
  RETURN_IF_ERROR(check_same_cluster(environment, config));
  RETURN_IF_ERROR(check_data_format(environment.files, config));
  auto directory = find_databases(environment.files, config);
  if (directory.ok() && directory->backend.empty() && !directory->has_etcd_database) {
    if (!wal::exists(environment.files, config.wal_path()).value_or(true)) return no_log(config);
    directory = no_database(config);
  }
  DataCheck check;
  check.is_in_use = is_log_locked(environment, config) ||
                    backend::is_in_use(environment.files, config.backend_path()) ||
                    backend::is_in_use(environment.files, config.interim_backend_path());
  check.identity = wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{});
  check.database =
      directory.ok() ? read_database(environment, config, open_backend, *directory, check) : directory.status();
  auto log = read_log(environment, config, check.is_in_use, omits_payload);
  // A running member may purge a segment, or append a record, while it is being read.
  for (int retries = 3; !log.ok() && check.is_in_use && retries > 0; --retries)
    log = read_log(environment, config, check.is_in_use, omits_payload);
  check.log = log.status();
  if (!log.ok()) return check;
  check.state = log->contents.hard_state;
  check.snapshot = log->snapshot.index;
  check.snapshot_term = log->snapshot.term;
  check.last = last_index(*log);
  // A running member may have taken a snapshot since its database was read.
  if (check.database.ok() && !check.is_in_use) {
    // Startup installs a snapshot that was received, but not yet installed, before a crash.
    const std::string received = config.snap_dir() + "/" + wal::database_file_name(check.snapshot);
    const auto is_pending = check.applied < check.snapshot ? environment.files.exists(received) : false;
    check.both.Update(is_pending.status());
    if (is_pending.value_or(false)) {
      check.applied = check.snapshot;
      check.applied_term = check.snapshot_term;
      check.bbolt_file = received;
    }
    check.both.Update(check_log_matches(*log, check.applied, check.is_etcd ? check.bbolt_file : check.backend_file));
  }
  check.entries = std::move(log->contents.entries);
  return check;
}

absl::StatusOr<StoredPeers> read_stored_peers(const wal::WalEnvironment& environment,
                                              const cluster::MemberConfig& config, const std::string& path) {
  const auto database = backend::open_database_file(environment.files, path);
  if (!database.ok()) return database.status();
  auto all = read_members(**database);
  if (!all.ok()) return all;
  StoredPeers peers = *std::move(all);
  const MemberId self = wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{}).node_id;
  if (std::erase_if(peers.members, [self](const auto& member) { return member.id == self; }) > 0) return peers;
  peers.members = membership::bootstrap_members(config.initial_cluster, config.initial_cluster_token)
                      .value_or(std::vector<membership::MemberRecord>());
  std::erase_if(peers.members, [&](const auto& member) { return member.name == config.name; });
  return peers;
}

}  // namespace holdfast::datadir
