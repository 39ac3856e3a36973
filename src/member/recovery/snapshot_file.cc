#include "recovery/snapshot_file.h"

#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "apply/database_check.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/cluster_identity.h"
#include "datadir/file_names.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/initial_cluster.h"
#include "mvcc/key_value.h"
#include "mvcc/store.h"
#include "net/system_name_resolver.h"
#include "recovery/new_cluster.h"
#include "startup/cluster_finder.h"

namespace holdfast::utl {

absl::StatusOr<DecodedRecord> parse_stored_record(std::string_view stored_key, std::string_view value) {
  DecodedRecord record;
  mvcc::KeyValueView pair;
  if (!backend::parse_revision_key(stored_key, record.at) || !mvcc::decode(value, pair))
    return make_status(absl::StatusCode::kDataLoss, "a record of bucket \"key\" can't be decoded");
  record.key = pair.key;
  record.value = value;
  return record;
}

absl::Status for_each_record(backend::DatabaseFile& file, absl::FunctionRef<void(const DecodedRecord&)> visit) {
  return file.for_each(backend::Bucket::key, [&](const backend::DatabaseFile::Cursor& at) {
    const auto record = parse_stored_record(at.key(), at.value());
    if (record.ok()) visit(*record);
    return record.status();
  });
}

namespace {

using backend::Bucket;
using backend::DatabaseFile;
using backend::RevisionKey;
using backend::RevisionPair;

// Returns the compacted revision, even if the compaction hasn't deleted all records yet.
absl::StatusOr<int64_t> compact_revision_of(DatabaseFile& file) {
  int64_t compacted = -1;
  for (const std::string_view key : {backend::kScheduledCompactKey, backend::kFinishedCompactKey}) {
    auto value = file.get(Bucket::meta, key);
    if (!value.ok()) return value.status();
    RevisionKey revision;
    if (*value && backend::parse_revision_key(**value, revision))
      compacted = std::max(compacted, revision.revision.main);
  }
  return compacted;
}

absl::StatusOr<int64_t> last_revision_of(DatabaseFile& file, int64_t compact_revision) {
  int64_t last = std::max<int64_t>(compact_revision, 1);  // a store without records is at revision 1
  absl::Status status =
      for_each_record(file, [&](const DecodedRecord& record) { last = std::max(last, record.at.revision.main); });
  if (!status.ok()) return status;
  return last;
}

// Returns the revisions up to `revision` that a compaction at `revision` would keep.
absl::StatusOr<std::vector<RevisionPair>> kept_at(DatabaseFile& file, int64_t revision) {
  std::map<std::string, RevisionKey, std::less<>> newest;
  absl::Status status = for_each_record(file, [&](const DecodedRecord& record) {
    if (record.at.revision.main <= revision) newest.insert_or_assign(std::string(record.key), record.at);
  });
  if (!status.ok()) return status;
  std::vector<RevisionPair> kept;
  for (const auto& [key, at] : newest)
    if (!at.tombstone) kept.push_back(at.revision);
  return kept;
}

absl::Status refused(std::string_view text) { return make_status(absl::StatusCode::kOutOfRange, text); }

absl::StatusOr<HashKv> hash_of(DatabaseFile& file, int64_t revision) {
  auto compacted = compact_revision_of(file);
  if (!compacted.ok()) return compacted.status();
  auto last = last_revision_of(file, *compacted);
  if (!last.ok()) return last.status();
  if (revision > 0 && revision < *compacted) return refused("mvcc: required revision has been compacted");
  if (revision > *last) return refused("mvcc: required revision is a future revision");
  HashKv result{0, revision > 0 ? revision : *last, *compacted};
  auto kept_revisions = kept_at(file, result.revision);
  if (!kept_revisions.ok()) return kept_revisions.status();

  mvcc::KeptRevisions kept(*kept_revisions);
  const bool nothing_kept = kept.empty();
  // Without live keys, all records count, except those that etcd's compaction deletes (docs/decisions/0084).
  auto compacted_live = nothing_kept ? kept_at(file, *compacted) : std::vector<RevisionPair>();
  if (!compacted_live.ok()) return compacted_live.status();
  mvcc::KeptRevisions last_changes(*compacted_live);
  mvcc::RevisionHash hash(result.compact_revision, result.revision);
  absl::Status status = for_each_record(file, [&](const DecodedRecord& record) {
    if (nothing_kept && record.at.revision.main == *compacted && !last_changes.contains(record.at.revision)) return;
    hash.add(record.at, record.value, kept.contains(record.at.revision), nothing_kept);
  });
  if (!status.ok()) return status;
  result.hash = hash.value();
  return result;
}

}  // namespace

absl::StatusOr<HashKv> hash_kv(Console& console, const std::string& path, int64_t revision) {
  const auto file = open_database(console, path);
  if (!file.ok()) return file.status();
  auto hash = hash_of(**file, revision);
  RETURN_IF_ERROR((*file)->confirm(hash.status()));
  return hash;
}

std::vector<Value> values_of(const HashKv& hash) {
  return {number("hash", "hash", "Hash", hash.hash),
          number("hash revision", "hashRevision", "Hash revision", hash.revision),
          number("compact revision", "compactRevision", "Compact revision", hash.compact_revision)};
}

namespace {

// A snapshot from a server ends with the SHA-256 digest of the data before it. Without it, the size of a database file
// is a multiple of 512.
constexpr uint64_t kDigestBytes = 32;
constexpr uint64_t kSectorBytes = 512;

absl::Status failed(std::string_view text) { return make_status(absl::StatusCode::kFailedPrecondition, text); }

absl::StatusOr<std::string> digest_of(env::File& file, uint64_t bytes) {
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  CHECK(context != nullptr && EVP_DigestInit_ex(context.get(), EVP_sha256(), nullptr) == 1);
  std::string piece(1 << 20, '\0');
  for (uint64_t at = 0; at < bytes;) {
    auto n = file.read_at(at, piece.data(), std::min<uint64_t>(piece.size(), bytes - at));
    if (!n.ok()) return n.status();
    if (*n == 0) return make_status(absl::StatusCode::kDataLoss, "the file became shorter while it was read");
    CHECK(EVP_DigestUpdate(context.get(), piece.data(), *n) == 1);
    at += *n;
  }
  std::string digest(kDigestBytes, '\0');
  CHECK(EVP_DigestFinal_ex(context.get(), reinterpret_cast<unsigned char*>(digest.data()), nullptr) == 1);
  return digest;
}

// Formats bytes as Go does: [1 2 3].
std::string numbers(std::string_view bytes) {
  std::vector<unsigned> values;
  for (const char c : bytes) values.push_back(static_cast<unsigned char>(c));
  return fmt::format("[{}]", fmt::join(values, " "));
}

enum class Digest : uint8_t { required, optional };

absl::Status check_digest(Console& console, const std::string& path, Digest digest) {
  auto file = console.files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto size = (*file)->size();
  if (!size.ok()) return size.status();
  if (*size % kSectorBytes == 0 && digest == Digest::optional) return absl::OkStatus();
  if (*size % kSectorBytes != kDigestBytes) return failed("snapshot missing hash but --skip-hash-check=false");
  std::string noted(kDigestBytes, '\0');
  auto n = (*file)->read_at(*size - kDigestBytes, noted.data(), noted.size());
  if (!n.ok()) return n.status();
  auto computed = digest_of(**file, *size - kDigestBytes);
  if (!computed.ok()) return computed.status();
  if (noted == *computed) return absl::OkStatus();
  return make_status(absl::StatusCode::kDataLoss,
                     fmt::format("expected sha256 {}, got {}", numbers(noted), numbers(*computed)));
}

absl::Status add_record(std::string_view stored_key, std::string_view value, std::set<std::string, std::less<>>& live,
                        SnapshotStatus& status) {
  const auto record = parse_stored_record(stored_key, value);
  if (!record.ok()) return record.status();
  status.revision = record->at.revision.main;
  if (!record->at.tombstone) {
    live.emplace(record->key);
  } else if (const auto found = live.find(record->key); found != live.end()) {
    live.erase(found);
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status check_records(backend::DatabaseFile& file) {
  if (const absl::Status other = file.corruption_in_other_state(); !other.ok())
    fmt::print(stderr, "warning: the last commit may be missing: {}\n", message(other));
  const absl::Status status = file.confirm(apply::check_database(file));
  return absl::IsFailedPrecondition(status) ? absl::OkStatus() : status;
}

absl::StatusOr<SnapshotStatus> snapshot_status(Console& console, const std::string& path) {
  auto database = open_database(console, path);
  if (!database.ok()) return database.status();
  RETURN_IF_ERROR(check_digest(console, path, Digest::optional));
  RETURN_IF_ERROR(check_records(**database));
  SnapshotStatus status;
  status.total_bytes = static_cast<int64_t>((*database)->bytes());
  std::set<std::string, std::less<>> live;
  absl::Status read;
  for (const backend::Bucket bucket : backend::kBucketsByName) {
    status.hash = crc32c_extend(status.hash, backend::name(bucket));
    read.Update((*database)->for_each(bucket, [&](const DatabaseFile::Cursor& at) {
      status.hash = crc32c_extend(crc32c_extend(status.hash, at.key()), at.value());
      ++status.records;
      if (bucket == backend::Bucket::meta && at.key() == backend::kStorageVersionKey) status.version = at.value();
      return bucket == backend::Bucket::key ? add_record(at.key(), at.value(), live, status) : absl::OkStatus();
    }));
  }
  RETURN_IF_ERROR((*database)->confirm(read));
  status.total_keys = static_cast<int64_t>(live.size());
  return status;
}

std::vector<Value> values_of(const SnapshotStatus& s) {
  Value hash = number("hash", "hash", "Hash", s.hash);
  hash.readable = fmt::format("{:x}", s.hash);
  Value size = number("total size", "totalSize", "Size", s.total_bytes);
  size.readable = human_bytes(s.total_bytes);
  return {hash, number("revision", "revision", "Revision", s.revision),
          number("total keys", "totalKey", "Keys", s.total_keys), size,
          Value{"version", "version", "Version", s.version, s.version, true}};
}

namespace {

using backend::Bucket;

// Converts the options into the configuration of the new member.
absl::StatusOr<cluster::MemberConfig> bootstrap_config(const RestoreOptions& options) {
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
  net::SystemNameResolver names;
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

absl::Status check_target(Console& console, const cluster::MemberConfig& config) {
  if (!has_no_files(console.files, config.data_dir))
    return failed(fmt::format("data-dir \"{}\" not empty or could not be read", config.data_dir));
  if (!has_no_files(console.files, config.wal_path()))
    return failed(fmt::format("wal-dir \"{}\" exists", config.wal_path()));
  return absl::OkStatus();
}

// Removes what a failed restore has written. The directories had no files before.
void undo_restore(env::FileSystem& files, const cluster::MemberConfig& config,
                  const std::vector<std::string>& created) {
  for (const std::string& directory : {config.snap_dir(), config.wal_path(), config.member_dir()})
    warn_if_not_removed(datadir::remove_member_files(files, directory));
  for (const std::string& directory : created) files.remove(directory).IgnoreError();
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
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_checked_snapshot(Console& console, const RestoreOptions& options) {
  auto source = open_database(console, options.file);
  absl::Status checked = source.status();
  if (source.ok()) {
    const auto stored = (*source)->digest();
    if (options.skip_hash_check) (*source)->set_digest(std::nullopt);
    checked = check_records(**source);
    if (checked.ok() && stored && stored != (*source)->digest())
      console.log.warn(
          "The snapshot is corrupt: its records don't match their digest. Restoring it anyway, because "
          "--skip-hash-check is set.");
  }
  if (!options.skip_hash_check) RETURN_IF_ERROR(check_digest(console, options.file, Digest::required));
  RETURN_IF_ERROR(checked);
  return source;
}

absl::Status write_member(Console& console, const cluster::MemberConfig& config, const RestoreOptions& options) {
  auto source = open_checked_snapshot(console, options);
  if (!source.ok()) return source.status();
  RETURN_IF_ERROR(console.files.create_directories(config.snap_dir()));
  // Fsynced once at the end. Until the WAL exists, no member starts in this directory.
  auto engine = backend::open_lmdb_engine({.path = config.backend_path(), .sync = backend::Sync::no}, console.files,
                                          console.process, console.log);
  if (!engine.ok()) return engine.status();
  int64_t indexed_bytes = 0;
  RETURN_IF_ERROR((*source)->confirm(backend::import_database(
      **source, **engine, [&] { return mvcc::index_imported_records(**engine, indexed_bytes); })));
  source->reset();
  const auto bump = static_cast<int64_t>(options.bump_revision);
  return recovery::create_cluster(console.wal_environment(), config, **engine,
                                  bump > 0 ? last_stored_revision(**engine) + bump : Revision(0));
}

}  // namespace

absl::Status create_data_directory(Console& console, const RestoreOptions& options,
                                   absl::FunctionRef<absl::Status(const cluster::MemberConfig&)> write) {
  auto config = bootstrap_config(options);
  if (!config.ok()) return config.status();
  RETURN_IF_ERROR(check_target(console, *config));
  std::vector<std::string> created{config->wal_path(), config->snap_dir(), config->member_dir()};
  std::erase_if(created, [&](const std::string& path) { return console.files.exists(path).value_or(true); });
  const auto owners = console.host.preserve_owners(options.dir.directories());
  absl::Cleanup undo = [&] { undo_restore(console.files, *config, created); };
  RETURN_IF_ERROR(write(*config));
  std::move(undo).Cancel();
  return absl::OkStatus();
}

absl::Status write_snapshot(Console& console, backend::Engine& engine, const std::string& path) {
  RETURN_IF_ERROR(write_bbolt_file(console, engine, path));
  const auto file = console.files.open(path, env::OpenMode::read_write);
  RETURN_IF_ERROR(file.status());
  const absl::StatusOr<uint64_t> size = (*file)->size();
  RETURN_IF_ERROR(size.status());
  const absl::StatusOr<std::string> digest = digest_of(**file, *size);
  RETURN_IF_ERROR(digest.status());
  RETURN_IF_ERROR((*file)->write_at(*size, *digest));
  return (*file)->sync();
}

std::vector<cli::Flag> new_member_flags(RestoreOptions& options) {
  return {{"wal-dir", &options.dir.wal_dir, "WAL `DIRECTORY` (default: inside the data directory)"},
          {"name", &options.name, "name of the member"},
          {"initial-cluster", &options.initial_cluster, "all members of the new cluster, as `NAME=URL,...`"},
          {"initial-cluster-token", &options.token, "unique token for the new cluster"},
          {"initial-advertise-peer-urls", &options.advertise_peer_urls,
           "peer `URLS` at which other members reach this member"}};
}

absl::Status restore_snapshot(Console& console, RestoreOptions options) {
  if ((options.bump_revision > 0) != options.mark_compacted)
    return make_status(absl::StatusCode::kInvalidArgument, "--mark-compacted required if --revision-bump > 0");
  if (options.bump_revision > uint64_t{INT64_MAX} / 2)
    return make_status(absl::StatusCode::kInvalidArgument, "--bump-revision is too large");
  if (options.dir.path.empty()) options.dir.path = options.name + ".etcd";
  RETURN_IF_ERROR(create_data_directory(
      console, options, [&](const cluster::MemberConfig& config) { return write_member(console, config, options); }));
  if (backend::format_of(console.files, options.file).value_or(backend::FileFormat::unknown) ==
      backend::FileFormat::lmdb)
    console.log.warn(
        "Unless its member was shut down cleanly, this file may lack the writes of the last 10 s. `holdfastutl "
        "recover` can restore them from the WAL in the data directory.");
  if (options.bump_revision == 0)
    console.log.warn(
        "The revision is that of the snapshot. If clients such as Kubernetes have cached later ones, restore with "
        "--bump-revision=1000000000 --mark-compacted instead, so that they notice.");
  return absl::OkStatus();
}

cli::Command restore_command() {
  struct State {
    RestoreOptions options;
    uint64_t initial_map_bytes = 0;
  };
  const auto state = std::make_shared<State>();  // shared by the flags and the function
  RestoreOptions& restore = state->options;
  cli::Command command{
      .usage = "restore <filename> --data-dir {output dir} [options]",
      .summary = "Restore a snapshot into a new data directory",
      .description =
          "Restore a snapshot into the data directory of one member of a new cluster. Run this command for each member "
          "with the same --initial-cluster. Then start each member with the flags that you restored it with.",
      .flags = {{"data-dir", &restore.dir.path, "`DIRECTORY` to create; the default is NAME.etcd"},
                {"skip-hash-check", &restore.skip_hash_check,
                 "skip the integrity check; required for a database file copied from a data directory"},
                {"bump-revision", &restore.bump_revision,
                 "add `N` to the revision, so that clients never see it decrease; needs --mark-compacted"},
                {"mark-compacted", &restore.mark_compacted,
                 "mark all earlier revisions as compacted, so that clients must restart their watches"},
                {"initial-memory-map-size", &state->initial_map_bytes,
                 "ignored; accepted for compatibility with etcdutl"}},
      .run = [state](const cli::Arguments& arguments) {
        state->options.file = only_file(arguments, "snapshot restore");
        Console console;
        expect(restore_snapshot(console, state->options));
        fmt::print(stderr, "added member {} of the new cluster {}\n", state->options.name,
                   state->options.initial_cluster);
      }};
  for (cli::Flag& flag : new_member_flags(restore)) command.flags.push_back(std::move(flag));
  return command;
}

}  // namespace holdfast::utl
