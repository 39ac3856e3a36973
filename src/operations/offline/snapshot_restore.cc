#include "offline/snapshot_restore.h"

#include <algorithm>

#include "absl/cleanup/cleanup.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "datadir/file_names.h"
#include "fmt/format.h"
#include "membership/initial_cluster.h"
#include "mvcc/store.h"
#include "recovery/new_cluster.h"
#include "recovery/snapshot_file.h"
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

Revision last_stored_revision(backend::Engine& engine) {
  auto state = engine.make_reader();
  state->begin();
  backend::RevisionKey last;
  state->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    if (!backend::parse_revision_key(key, last)) last = {};
    return false;
  });
  state->end();
  return Revision(last.revision.main);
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

absl::Status write_member(const recovery::ToolEnvironment& tool, const cluster::MemberConfig& config,
                          const RestoreOptions& options) {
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
  source->reset();
  const auto bump = static_cast<int64_t>(options.bump_revision);
  return recovery::create_cluster(tool.wal_environment(), config, **engine,
                                  bump > 0 ? last_stored_revision(**engine) + bump : Revision(0));
}

}  // namespace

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
  if ((options.bump_revision > 0) != options.mark_compacted)
    return make_status(absl::StatusCode::kInvalidArgument, "--mark-compacted required if --revision-bump > 0");
  if (options.bump_revision > uint64_t{INT64_MAX} / 2)
    return make_status(absl::StatusCode::kInvalidArgument, "--bump-revision is too large");
  if (options.dir.path.empty()) options.dir.path = options.name + ".etcd";
  RETURN_IF_ERROR(create_data_directory(
      tool, names, options, [&](const cluster::MemberConfig& config) { return write_member(tool, config, options); }));
  if (backend::format_of(tool.files, options.file).value_or(backend::FileFormat::unknown) == backend::FileFormat::lmdb)
    tool.log.warn(
        "Unless its member was shut down cleanly, this file may lack the writes of the last 10 s. `holdfastutl "
        "recover` can restore them from the WAL in the data directory.");
  if (options.bump_revision == 0)
    tool.log.warn(
        "The revision is that of the snapshot. If clients such as Kubernetes have cached later ones, restore with "
        "--bump-revision=1000000000 --mark-compacted instead, so that they notice.");
  return absl::OkStatus();
}

}  // namespace holdfast::offline
