#include "startup/data_check.h"

#include "backend/backend.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "membership/version.h"
#include "startup/etcd_data.h"
#include "wal/record.h"
#include "wal/replay.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

namespace {

// Checks for bbolt's magic number, which is 16 bytes into the file.
absl::StatusOr<bool> is_bbolt(env::FileSystem& files, const std::string& path) {
  auto present = files.exists(path);
  if (!present.ok() || !*present) return present;
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  char head[20] = {};
  auto n = (*file)->read_at(0, head, sizeof head);
  if (!n.ok()) return n.status();
  constexpr std::string_view kMagic("\xED\xDA\x0C\xED", 4);
  return std::string_view(head + 16, 4) == kMagic;
}

// Returns DataLoss if the log ends before the last applied entry. Entries are synced to the log before they are
// applied, so in this case the disk has lost synced data. This member may have acknowledged entries and given votes
// that it no longer knows. It would also skip the entries that replace the lost ones, because its database already has
// their indexes. etcd doesn't check this.
absl::Status check_log_reaches(const StoredLog& log, Index consistent_index) {
  const Index last = last_index(log);
  if (!log.reopened || consistent_index <= last) return absl::OkStatus();
  return make_status(
      absl::StatusCode::kDataLoss,
      fmt::format(
          "the log ends at index {}, before what the database has applied (index {}); entries that were synced are "
          "lost: remove this member and add it anew",
          last.value, consistent_index.value));
}

// Reads the log like reopen_log(), but without repairing or locking it.
absl::StatusOr<StoredLog> read_log(const wal::WalEnvironment& environment, const MemberConfig& config) {
  const auto from = wal::newest_snapshot_entry(environment, config.wal_path());
  if (!from.ok()) return from.status();
  auto state = wal::verify(environment, config.wal_path(), *from);
  if (!state.ok()) return state.status();
  auto entries = wal::read_entries(environment, config.wal_path(), *from);
  if (!entries.ok()) return entries.status();
  StoredLog log;
  log.reopened = true;
  log.snapshot.index = from->index;
  log.snapshot.term = from->term;
  log.contents.hard_state = *state;
  log.contents.entries = *std::move(entries);
  return log;
}

// Reads all buckets, and returns the last applied entry.
absl::StatusOr<backend::ConsistentIndex> read_backend(backend::Engine& engine, const MemberConfig& config) {
  const auto reader = engine.make_reader();
  reader->begin();
  const backend::ConsistentIndex applied = backend::read_consistent_index(*reader);
  std::string_view found;
  const std::string version =
      reader->get(backend::Bucket::meta, backend::kStorageVersionKey, found) ? std::string(found) : "";
  for (const backend::Bucket bucket : backend::kBucketsByName)
    reader->scan(bucket, {}, {}, [](std::string_view, std::string_view) { return true; });
  reader->end();
  engine.release_pages();
  if (version.empty() || is_known_storage_version(version)) return applied;
  return failed_precondition(fmt::format("the storage version {} of {} is newer than this server's, {}", version,
                                         config.backend_path(), membership::kEtcdVersion));
}

// Reads the database that a start would use, and describes it in `check`.
absl::Status read_database(const wal::WalEnvironment& environment, const MemberConfig& config,
                           const OpenEngine& open_engine, const DataDirectory& directory, DataCheck& check) {
  if (directory.has_backend) {
    const auto engine = open_engine(config.backend_path());
    if (!engine.ok()) return engine.status();
    const auto applied = read_backend(**engine, config);
    if (!applied.ok()) return applied.status();
    absl::StatusOr<bool> is_used = !directory.has_etcd_database;
    if (directory.has_etcd_database && applied->index > 0) is_used = has_empty_database(environment.files, config);
    if (!is_used.ok()) return is_used.status();
    if (*is_used) {
      check.applied = Index(applied->index);
      check.applied_term = Term(applied->term);
      return absl::OkStatus();
    }
  }
  check.is_etcd = true;
  const auto data = examine_etcd_data(environment, config);
  if (!data.ok()) return data.status();
  check.applied = data->consistent;
  check.bbolt_file = data->source;
  return absl::OkStatus();
}

absl::Status no_log(const MemberConfig& config) {
  return absl::NotFoundError(fmt::format(
      "there is no write-ahead log in {}, so this isn't the data directory of a member", config.wal_path()));
}

absl::Status no_database(const MemberConfig& config) {
  return make_status(absl::StatusCode::kDataLoss,
                     fmt::format("database file ({}) of the backend is missing", config.backend_path()));
}

// Like look_at_data_directory(), but doesn't look for the log.
absl::StatusOr<DataDirectory> look_for_databases(env::FileSystem& files, const MemberConfig& config) {
  const auto backend = files.exists(config.backend_path());
  if (!backend.ok()) return backend.status();
  const auto foreign = is_bbolt(files, config.snap_dir() + "/db");
  if (!foreign.ok()) return foreign.status();
  return DataDirectory{.has_backend = *backend, .has_etcd_database = *foreign};
}

}  // namespace

absl::StatusOr<DataDirectory> look_at_data_directory(env::FileSystem& files, const MemberConfig& config) {
  auto result = look_for_databases(files, config);
  if (!result.ok()) return result;
  const auto has_log = wal::exists(files, config.wal_path());
  if (!has_log.ok()) return has_log.status();
  result->has_log = *has_log;
  if (result->has_log && !result->has_backend && !result->has_etcd_database) return no_database(config);
  return result;
}

Index last_index(const StoredLog& log) {
  return log.contents.entries.empty() ? log.snapshot.index : log.contents.entries.back().index;
}

absl::Status check_log_matches(const StoredLog& log, Index consistent_index, const std::string& backend_path) {
  if (consistent_index < log.snapshot.index)
    return make_status(absl::StatusCode::kDataLoss,
                       fmt::format("database file ({} index {}) does not match with snapshot (index {})", backend_path,
                                   consistent_index.value, log.snapshot.index.value));
  return check_log_reaches(log, consistent_index);
}

absl::StatusOr<DataCheck> check_data_directory(const wal::WalEnvironment& environment, const MemberConfig& config,
                                               const OpenEngine& open_engine) {
  const auto directory = look_at_data_directory(environment.files, config);
  if (!directory.ok()) return directory.status();
  if (!directory->has_log) return no_log(config);
  return read_data_directory(environment, config, open_engine);
}

absl::StatusOr<DataCheck> read_data_directory(const wal::WalEnvironment& environment, const MemberConfig& config,
                                              const OpenEngine& open_engine) {
  auto directory = look_for_databases(environment.files, config);
  if (directory.ok() && !directory->has_backend && !directory->has_etcd_database) {
    if (!wal::exists(environment.files, config.wal_path()).value_or(true)) return no_log(config);
    directory = no_database(config);
  }
  DataCheck check;
  check.identity = wal::read_metadata(environment, config.wal_path()).value_or(wal::Metadata{});
  check.database =
      directory.ok() ? read_database(environment, config, open_engine, *directory, check) : directory.status();
  auto log = read_log(environment, config);
  check.log = log.status();
  if (!log.ok()) return check;
  check.state = log->contents.hard_state;
  check.snapshot = log->snapshot.index;
  check.snapshot_term = log->snapshot.term;
  check.last = last_index(*log);
  if (check.database.ok()) {
    // The start installs a snapshot that was received, but not yet installed, before a crash.
    const std::string received = config.snap_dir() + "/" + wal::database_file_name(check.snapshot);
    const auto is_pending = check.applied < check.snapshot ? environment.files.exists(received) : false;
    check.both = is_pending.status();
    if (is_pending.value_or(false)) {
      check.applied = check.snapshot;
      check.applied_term = check.snapshot_term;
      check.bbolt_file = received;
    }
    check.both.Update(check_log_matches(*log, check.applied, check.is_etcd ? check.bbolt_file : config.backend_path()));
  }
  check.entries = std::move(log->contents.entries);
  return check;
}

}  // namespace holdfast::startup
