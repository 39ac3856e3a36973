#include "offline/snapshot_restore.h"

#include <algorithm>
#include <optional>

#include "absl/cleanup/cleanup.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "datadir/file_names.h"
#include "fmt/format.h"
#include "membership/initial_cluster.h"
#include "mvcc/store.h"
#include "recovery/new_cluster.h"
#include "recovery/snapshot_file.h"
#include "recovery/user_records.h"
#include "startup/cluster_finder.h"

namespace holdfast::offline {

namespace {

using backend::Bucket;
using backend::DatabaseFile;

// Converts the options into the configuration of the new member.
absl::StatusOr<cluster::MemberConfig> bootstrap_config(env::NameResolver& names, const RestoreOptions& options) {
  cluster::MemberConfig config;
  config.name = options.name;
  config.data_dir = options.dir.path;
  config.wal_dir = options.dir.wal_dir;
  config.initial_cluster_token = options.token;
  std::vector<std::string> urls;
  for (size_t from = 0; from <= options.advertise_peer_urls.size();) {
    const size_t comma = std::min(options.advertise_peer_urls.find(',', from), options.advertise_peer_urls.size());
    urls.push_back(options.advertise_peer_urls.substr(from, comma - from));
    from = comma + 1;
  }
  auto own = membership::parse_urls(urls);
  if (!own.ok()) return own.status();
  config.advertise_peer_urls = *std::move(own);
  auto cluster = membership::parse_initial_cluster(options.initial_cluster);
  if (!cluster.ok()) return cluster.status();
  config.initial_cluster = *std::move(cluster);

  RETURN_IF_ERROR(startup::verify_bootstrap(names, config));
  return config;
}

// Mount points are empty directories, or have only lost+found.
bool has_no_files(env::FileSystem& files, const std::string& directory, int levels = 3) {
  const auto names = files.list(directory);
  if (!names.ok()) return absl::IsNotFound(names.status()) && !files.exists(directory).value_or(true);
  return std::ranges::all_of(*names, [&](const std::string& name) {
    return name == "lost+found" || (levels > 1 && has_no_files(files, directory + "/" + name, levels - 1));
  });
}

absl::Status check_target(const recovery::ToolEnvironment& tool, const cluster::MemberConfig& config) {
  if (!has_no_files(tool.files, config.data_dir))
    return failed_precondition(fmt::format("data-dir \"{}\" not empty or could not be read", config.data_dir));
  if (!has_no_files(tool.files, config.wal_path()))
    return failed_precondition(fmt::format("wal-dir \"{}\" exists", config.wal_path()));
  return absl::OkStatus();
}

// Removes what a failed restore has written. The directories had no files before.
void undo_restore(const recovery::ToolEnvironment& tool, const cluster::MemberConfig& config,
                  const std::vector<std::string>& created) {
  for (const std::string& directory : {config.snap_dir(), config.wal_path(), config.member_dir()})
    tool.warn_if_not_removed(datadir::remove_member_files(tool.files, directory));
  for (const std::string& directory : created) tool.files.remove(directory).IgnoreError();
}

Revision first_revision(backend::Engine& engine, const RestoreOptions& options) {
  if (!options.bump_revision) return recovery::kRevisionFromFirstStart;
  if (*options.bump_revision == 0) return Revision(0);
  auto state = engine.make_reader();
  state->begin();
  backend::RevisionKey last, compacted;
  state->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    if (!backend::parse_revision_key(key, last)) last = {};
    return false;
  });
  // A compaction may have deleted the last records. etcdutl overlooks that.
  if (std::string_view value; options.is_like_etcd || !state->get(Bucket::meta, backend::kScheduledCompactKey, value) ||
                              !backend::parse_revision_key(value, compacted))
    compacted = {};
  state->end();
  return Revision(std::max(last.revision.main, compacted.revision.main)) + static_cast<int64_t>(*options.bump_revision);
}

absl::StatusOr<recovery::UserRecords> read_users_file(const recovery::ToolEnvironment& tool, const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, recovery::open_database(tool, path));
  RETURN_IF_ERROR(recovery::check_digest(tool, path, recovery::Digest::optional));
  return recovery::read_users(*file);
}

// Returns the text for the operator, or "" if there is nothing to say.
absl::StatusOr<std::string> settle_users(backend::Engine& database, const std::optional<recovery::UserRecords>& newer) {
  if (newer) {
    ASSIGN_OR_RETURN(const std::string differences, recovery::replace_users(database, *newer));
    return fmt::format("The users, roles and passwords are those of --users-from. {}\n", differences);
  }
  const recovery::UserRecords users = recovery::read_users(database);
  if (!users.has_users()) return "";
  return fmt::format(
      "The users, roles and passwords are those of the snapshot. {}\nIf any have changed since, repeat the changes, or "
      "restore with --users-from and a newer snapshot.\n",
      users.text());
}

// Checks the SHA-256 after the records were read, so that it covers the digest against which the import is verified.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_checked_snapshot(const recovery::ToolEnvironment& tool,
                                                                    const RestoreOptions& options) {
  auto source = recovery::open_database(tool, options.file);
  absl::Status checked = source.status();
  if (source.ok()) {
    const auto stored = (*source)->digest();
    if (options.skip_hash_check) (*source)->set_digest(std::nullopt);
    checked = recovery::check_records(tool, **source);
    if (checked.ok() && stored && stored != (*source)->digest())
      tool.log.warn(
          "The snapshot is corrupt: its records don't match their digest. Restoring it anyway, because "
          "--skip-hash-check is set.");
  }
  if (!options.skip_hash_check) RETURN_IF_ERROR(recovery::check_digest(tool, options.file, recovery::Digest::required));
  RETURN_IF_ERROR(checked);
  return source;
}

absl::Status write_member(const recovery::ToolEnvironment& tool, cluster::MemberConfig config,
                          const RestoreOptions& options) {
  std::optional<recovery::UserRecords> newer_users;
  if (!options.users_file.empty()) {
    ASSIGN_OR_RETURN(newer_users, read_users_file(tool, options.users_file));
  }
  auto source = open_checked_snapshot(tool, options);
  if (!source.ok()) return source.status();
  RETURN_IF_ERROR(tool.files.create_directories(config.snap_dir()));
  // Fsynced once at the end. Until the WAL exists, no member starts in this directory.
  auto engine = backend::open_lmdb_engine({.path = config.backend_path(), .sync = backend::Sync::no}, tool.files,
                                          tool.process, tool.log);
  if (!engine.ok()) return engine.status();
  int64_t indexed_bytes = 0;
  RETURN_IF_ERROR((*source)->confirm(backend::import_database(
      **source, **engine, [&] { return mvcc::index_imported_records(**engine, indexed_bytes); })));
  const uint64_t digest = (*source)->digest().value_or(backend::RecordsDigest()).value;
  source->reset();
  ASSIGN_OR_RETURN(const std::string users_text, settle_users(**engine, newer_users));
  const Revision revision = first_revision(**engine, options);
  // The IDs are derived from the token, so neither the old members nor those with other data can join.
  if (!options.is_like_etcd)
    config.initial_cluster_token +=
        fmt::format(" {} {} {}", digest, revision.value, recovery::read_users(**engine).digest());
  // Other members may be restored by etcd's tool, which keeps the auth revision.
  if (options.is_like_etcd && revision > Revision(0)) RETURN_IF_ERROR(recovery::raise_revision(**engine, revision));
  RETURN_IF_ERROR(recovery::create_cluster(tool.wal_environment(), config, **engine,
                                           options.is_like_etcd ? Revision(0) : revision));
  if (!options.bump_revision)
    tool.dialog.note("The cluster will start at a new revision, and compact all older ones.\n");
  if (revision > Revision(0)) tool.note("The revision is now {}, and all older ones are compacted.\n", revision.value);
  tool.dialog.note(users_text);
  return absl::OkStatus();
}

}  // namespace

RestoreOptions RestoreOptions::for_program(std::string_view program) {
  if (program != "etcdutl" && program != "etcdctl") return {};
  return {.bump_revision = 0, .mark_compacted = false, .is_like_etcd = true};
}

absl::Status create_data_directory(const recovery::ToolEnvironment& tool, env::NameResolver& names,
                                   const RestoreOptions& options,
                                   absl::FunctionRef<absl::Status(const cluster::MemberConfig&)> write) {
  auto config = bootstrap_config(names, options);
  if (!config.ok()) return config.status();
  RETURN_IF_ERROR(check_target(tool, *config));
  std::vector<std::string> created{config->wal_path(), config->snap_dir(), config->member_dir()};
  std::erase_if(created, [&](const std::string& path) { return tool.files.exists(path).value_or(true); });
  const auto owners = tool.host.preserve_owners(options.dir.directories());
  absl::Cleanup undo = [&] { undo_restore(tool, *config, created); };
  RETURN_IF_ERROR(write(*config));
  std::move(undo).Cancel();
  return absl::OkStatus();
}

absl::Status restore_snapshot(const recovery::ToolEnvironment& tool, env::NameResolver& names, RestoreOptions options) {
  if (options.bump_revision != 0U ? !options.mark_compacted : options.mark_compacted && options.is_like_etcd)
    return invalid_argument(options.is_like_etcd ? "--mark-compacted required if --revision-bump > 0"
                                                 : "--mark-compacted=false needs --bump-revision=0");
  if (options.bump_revision > uint64_t{INT64_MAX} / 2)
    return make_status(absl::StatusCode::kInvalidArgument, "--bump-revision is too large");
  // etcd's cluster ID doesn't depend on the data, so members with different users would accept each other.
  if (options.is_like_etcd && !options.users_file.empty()) return invalid_argument("--users-from needs holdfastutl");
  if (options.dir.path.empty()) options.dir.path = options.name + ".etcd";
  RETURN_IF_ERROR(create_data_directory(
      tool, names, options, [&](const cluster::MemberConfig& config) { return write_member(tool, config, options); }));
  for (const std::string& path : {options.file, options.users_file})
    if (backend::format_of(tool.files, path).value_or(backend::FileFormat::unknown) == backend::FileFormat::lmdb)
      tool.log.warn(
          "Unless its member was shut down cleanly, this file may lack the writes of the last 10 s. `holdfastutl "
          "recover` can restore them from the WAL in the data directory.",
          {{"path", path}});
  if (options.bump_revision == 0U && options.is_like_etcd)
    tool.log.warn(
        "The revision is that of the snapshot. If clients such as Kubernetes have cached later ones, restore with "
        "--bump-revision=1000000000 --mark-compacted instead, so that they notice.");
  return absl::OkStatus();
}

}  // namespace holdfast::offline
