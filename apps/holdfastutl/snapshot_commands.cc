#include "apps/holdfastutl/snapshot_commands.h"

#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "backend/bbolt_reader.h"
#include "backend/lmdb_engine.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/cluster.h"
#include "membership/initial_cluster.h"
#include "membership/v2_store.h"
#include "mvcc/key_value.h"
#include "os/system_name_resolver.h"
#include "raft/raftpb.h"
#include "startup/cluster_finder.h"
#include "wal/snap_file.h"

namespace holdfast::utl {

namespace {

// Returns the field `key` of a stored KeyValue.
std::optional<std::string_view> key_of(std::string_view record) {
  wire::Reader reader(record);
  std::string_view key;
  wire::Field field;
  while (reader.next(field))
    if (field.number == 1) key = field.bytes;
  if (!reader.ok()) return std::nullopt;
  return key;
}

}  // namespace

absl::StatusOr<StoredRecord> parse_stored_record(std::string_view stored_key, std::string_view value) {
  StoredRecord record;
  const auto key = key_of(value);
  if (!backend::parse_revision_key(stored_key, record.at) || !key)
    return make_status(absl::StatusCode::kDataLoss, "a record of bucket \"key\" can't be understood");
  record.key = *key;
  record.value = value;
  return record;
}

absl::Status for_each_record(backend::BboltFile& file, absl::FunctionRef<void(const StoredRecord&)> visit) {
  auto cursor = file.cursor(backend::Bucket::key);
  if (!cursor.ok()) return cursor.status();
  while (true) {
    auto more = cursor->next();
    if (!more.ok()) return more.status();
    if (!*more) return absl::OkStatus();
    auto record = parse_stored_record(cursor->key(), cursor->value());
    if (!record.ok()) return record.status();
    visit(*record);
  }
}

namespace {

using backend::BboltFile;
using backend::Bucket;
using backend::RevisionKey;
using backend::RevisionPair;

// Returns the compacted revision, even if the compaction hasn't deleted all records yet.
absl::StatusOr<int64_t> compact_revision_of(BboltFile& file) {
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

absl::StatusOr<int64_t> last_revision_of(BboltFile& file, int64_t compact_revision) {
  int64_t last = std::max<int64_t>(compact_revision, 1);  // a store without records is at revision 1
  absl::Status status =
      for_each_record(file, [&](const StoredRecord& record) { last = std::max(last, record.at.revision.main); });
  if (!status.ok()) return status;
  return last;
}

// Returns the revisions up to `revision` that a compaction at `revision` would keep.
absl::StatusOr<std::vector<RevisionPair>> kept_at(BboltFile& file, int64_t revision) {
  std::map<std::string, RevisionKey, std::less<>> newest;
  absl::Status status = for_each_record(file, [&](const StoredRecord& record) {
    if (record.at.revision.main <= revision) newest.insert_or_assign(std::string(record.key), record.at);
  });
  if (!status.ok()) return status;
  std::vector<RevisionPair> kept;
  for (const auto& [key, at] : newest)
    if (!at.tombstone) kept.push_back(at.revision);
  return kept;
}

absl::Status refused(std::string_view text) { return make_status(absl::StatusCode::kOutOfRange, text); }

}  // namespace

absl::StatusOr<HashKv> hash_kv(Console& console, const std::string& path, int64_t revision) {
  auto file = open_database(console, path);
  if (!file.ok()) return file.status();
  auto compacted = compact_revision_of(**file);
  if (!compacted.ok()) return compacted.status();
  auto last = last_revision_of(**file, *compacted);
  if (!last.ok()) return last.status();
  if (revision > 0 && revision < *compacted) return refused("mvcc: required revision has been compacted");
  if (revision > *last) return refused("mvcc: required revision is a future revision");
  HashKv result{0, revision > 0 ? revision : *last, *compacted};
  auto kept_revisions = kept_at(**file, result.revision);
  if (!kept_revisions.ok()) return kept_revisions.status();

  mvcc::KeptRevisions kept(*kept_revisions);
  const bool nothing_kept = kept.empty();
  mvcc::RevisionHash hash(result.compact_revision, result.revision);
  absl::Status status = for_each_record(**file, [&](const StoredRecord& record) {
    hash.add(record.at, record.value, kept.contains(record.at.revision), nothing_kept);
  });
  if (!status.ok()) return status;
  result.hash = hash.value();
  return result;
}

std::vector<Value> values_of(const HashKv& hash) {
  return {number("hash", "hash", "Hash", hash.hash),
          number("hash revision", "hashRevision", "Hash revision", hash.revision),
          number("compact revision", "compactRevision", "Compact revision", hash.compact_revision)};
}

namespace {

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

absl::StatusOr<SnapshotStatus> snapshot_status(Console& console, const std::string& path) {
  auto database = open_database(console, path);
  if (!database.ok()) return database.status();
  SnapshotStatus status;
  status.total_bytes = static_cast<int64_t>((*database)->bytes());
  std::set<std::string, std::less<>> live;
  for (const backend::Bucket bucket : backend::kBucketsByName) {
    status.hash = crc32c_extend(status.hash, backend::name(bucket));
    auto cursor = (*database)->cursor(bucket);
    if (!cursor.ok()) return cursor.status();
    while (true) {
      auto more = cursor->next();
      if (!more.ok()) return more.status();
      if (!*more) break;
      status.hash = crc32c_extend(crc32c_extend(status.hash, cursor->key()), cursor->value());
      if (bucket == backend::Bucket::meta && cursor->key() == backend::kStorageVersionKey)
        status.version = cursor->value();
      if (bucket != backend::Bucket::key) continue;
      if (absl::Status s = add_record(cursor->key(), cursor->value(), live, status); !s.ok()) return s;
    }
  }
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

absl::Status check_digest(Console& console, const RestoreOptions& options) {
  if (options.skip_hash_check) return absl::OkStatus();
  auto file = console.files.open(options.file, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto size = (*file)->size();
  if (!size.ok()) return size.status();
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

// Converts the options into the configuration of the new member.
absl::StatusOr<startup::MemberConfig> founding_config(const RestoreOptions& options) {
  startup::MemberConfig config;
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
  os::SystemNameResolver names;
  if (absl::Status s = startup::verify_founding(names, config); !s.ok()) return s;
  return config;
}

absl::Status check_target(Console& console, const startup::MemberConfig& config) {
  auto names = console.files.list(config.data_dir);
  if (!absl::IsNotFound(names.status()) && (!names.ok() || !names->empty()))
    return failed(fmt::format("data-dir \"{}\" not empty or could not be read", config.data_dir));
  auto has_log = console.files.exists(config.wal_path());
  if (!has_log.ok()) return has_log.status();
  if (*has_log) return failed(fmt::format("wal-dir \"{}\" exists", config.wal_path()));
  return absl::OkStatus();
}

// --- the new cluster ---

struct Founding {
  wal::Metadata self;
  membership::Cluster cluster;
  membership::RecordChanges records;  // member records
  std::vector<raft::Entry> entries;   // one per member, all committed
  raft::SnapshotMetadata at;          // index and term of the last entry
};

absl::StatusOr<Founding> found(const startup::MemberConfig& config) {
  auto members = membership::founding_members(config.initial_cluster, config.initial_cluster_token);
  if (!members.ok()) return members.status();
  std::vector<MemberId> ids;
  for (const membership::Member& member : *members) ids.push_back(member.id);
  Founding founding;
  founding.self.cluster_id = membership::cluster_id(ids);
  founding.cluster = *membership::Cluster::from_records(founding.self.cluster_id, {});
  for (const membership::Member& member : *members) {
    if (member.name == config.name) founding.self.node_id = member.id;
    founding.cluster.add(member, founding.records);
  }
  founding.at.term = Term(1);
  for (const raft::Peer& peer : membership::bootstrap_peers(*members)) {
    founding.at.index = Index(founding.at.index.value + 1);
    founding.entries.push_back(
        {.term = founding.at.term,
         .index = founding.at.index,
         .type = raft::EntryType::conf_change,
         .data = SharedBytes(raft::encoded(raft::ConfChange{.node_id = peer.id, .context = peer.context}))});
  }
  founding.at.conf_state = founding.cluster.conf_state();
  return founding;
}

absl::Status write_log(Console& console, const startup::MemberConfig& config, const Founding& founding) {
  if (absl::Status s = console.files.create_directories(config.wal_path()); !s.ok()) return s;
  auto log = wal::Wal::create(console.wal_world(), {}, config.wal_path(), wal::encode(founding.self));
  if (!log.ok()) return log.status();
  const raft::HardState state{founding.at.term, founding.at.conf_state.voters.front(), founding.at.index};
  if (absl::Status s = (*log)->save(state, founding.entries); !s.ok()) return s;
  wal::Snapshotter snapshotter(console.wal_world(), config.snap_dir());
  const raft::Snapshot snapshot{SharedBytes(membership::to_v2_store_json(founding.cluster)), founding.at};
  if (absl::Status s = snapshotter.save_snap(snapshot); !s.ok()) return s;
  if (absl::Status s = (*log)->save_snapshot({founding.at.index, founding.at.term, founding.at.conf_state}); !s.ok())
    return s;
  return (*log)->close();
}

// --- its state ---

void be64(std::string& bytes, uint64_t value) { wire::append_be64(bytes, value); }

std::vector<std::string> keys_of(backend::Engine::Reader& state, Bucket bucket) {
  std::vector<std::string> keys;
  state.scan(bucket, {}, {}, [&](std::string_view key, std::string_view) {
    keys.emplace_back(key);
    return true;
  });
  return keys;
}

struct Found {
  std::vector<std::string> members, removed;
  int64_t last_revision = 0;
};

Found look_at(backend::Engine& engine) {
  auto state = engine.make_reader();
  state->begin();
  Found found{keys_of(*state, Bucket::members), keys_of(*state, Bucket::members_removed)};
  state->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    backend::RevisionKey at;
    if (backend::parse_revision_key(key, at)) found.last_revision = at.revision.main;
    return false;
  });
  state->end();
  return found;
}

void raise_revision(backend::Engine::Writer& writer, int64_t to) {
  const backend::RevisionKeyBytes at(backend::RevisionPair{to, 0});
  writer.put(Bucket::key, at, "");
  writer.put(Bucket::meta, backend::kScheduledCompactKey, at);
}

absl::Status write_backend(Console& console, const startup::MemberConfig& config, const RestoreOptions& options,
                           const Founding& founding) {
  auto source = open_database(console, options.file);
  if (!source.ok()) return source.status();
  if (absl::Status s = console.files.create_directories(config.snap_dir()); !s.ok()) return s;
  // Synced once at the end. Until the log exists, no member starts in this directory.
  auto engine = backend::open_lmdb_engine({.path = config.backend_path(), .sync = backend::Sync::no}, console.files,
                                          console.process, console.log);
  if (!engine.ok()) return engine.status();
  if (absl::Status s = backend::import_bbolt(**source, **engine, [] { return false; }); !s.ok()) return s;
  const Found before = look_at(**engine);
  absl::Status changed = (*engine)->commit([&](backend::Engine::Writer& writer) {
    for (const std::string& key : before.members) writer.erase(Bucket::members, key);
    for (const std::string& key : before.removed) writer.erase(Bucket::members_removed, key);
    for (const membership::RecordChange& record : founding.records)
      writer.put(Bucket::members, record.key, record.value.value_or(""));
    std::string index, term;
    be64(index, founding.at.index.value);
    be64(term, founding.at.term.value);
    writer.put(Bucket::meta, backend::kConsistentIndexKey, index);
    writer.put(Bucket::meta, backend::kTermKey, term);
    if (options.bump_revision > 0)
      raise_revision(writer, before.last_revision + static_cast<int64_t>(options.bump_revision));
  });
  if (!changed.ok()) return changed;
  if (absl::Status s = (*engine)->sync(); !s.ok()) return s;
  engine->reset();
  return console.files.sync_directory(config.snap_dir());
}

}  // namespace

absl::Status restore_snapshot(Console& console, RestoreOptions options) {
  if ((options.bump_revision > 0) != options.mark_compacted)
    return make_status(absl::StatusCode::kInvalidArgument, "--mark-compacted required if --revision-bump > 0");
  if (options.bump_revision > uint64_t{INT64_MAX} / 2)
    return make_status(absl::StatusCode::kInvalidArgument, "--bump-revision is too large");
  if (options.dir.path.empty()) options.dir.path = options.name + ".etcd";
  auto config = founding_config(options);
  if (!config.ok()) return config.status();
  auto founding = found(*config);
  if (!founding.ok()) return founding.status();
  if (absl::Status s = check_target(console, *config); !s.ok()) return s;
  if (absl::Status s = check_digest(console, options); !s.ok()) return s;
  if (absl::Status s = write_backend(console, *config, options, *founding); !s.ok()) return s;
  // The log is written last, because it makes the directory valid.
  return write_log(console, *config, *founding);
}

}  // namespace holdfast::utl
