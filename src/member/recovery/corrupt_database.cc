#include "recovery/corrupt_database.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "api/entry_references.h"
#include "auth/auth_store.h"
#include "backend/backend.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "datadir/data_check.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "wal/salvaged_log.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;
using backend::DatabaseFile;
using backend::Gap;

using Records = std::vector<backend::StoredRecord>;

struct Donors {
  // Those with checksums come first. Among equals, one that has compacted less may offer too much, so it comes later.
  std::vector<std::unique_ptr<DatabaseFile>> files;
  std::shared_ptr<const Replica::Values> from_wal;  // shared with the replicas
};

// A rebuilt file also has the records that were found in corrupt pages.
Donors open_donors(env::FileSystem& files, const std::vector<Replica>& replicas, const Replica& receiver) {
  Donors donors{.files = {}, .from_wal = receiver.from_wal};
  std::multimap<std::pair<bool, int64_t>, std::unique_ptr<DatabaseFile>, std::greater<>> ranked;
  for (const Replica& replica : replicas) {
    if (&replica == &receiver || !replica.may_donate) continue;
    const std::string path = replica.rebuilt.value_or(replica.path);
    auto donor = backend::open_donor_lmdb_file(files, path);
    const bool has_checksums = donor.ok();
    if (!has_checksums) donor = backend::open_database_file(files, path);
    if (!donor.ok()) continue;
    const std::pair rank(has_checksums, stored_revision(**donor, backend::kScheduledCompactKey));
    ranked.emplace(rank, *std::move(donor));
  }
  for (auto& [rank, file] : ranked) donors.files.push_back(std::move(file));
  return donors;
}

// An entry doesn't say which revision it has created, nor whether it has succeeded. So a put's value is used only if it
// is the only one that fits a corrupt record.
Replica::Values restore_from_wals(env::FileSystem& files, const std::vector<Replica>& replicas) {
  std::vector<backend::CorruptValue> corrupt;
  for (const Replica& each : replicas)
    if (each.is_corrupt && each.may_donate)
      std::ranges::move(backend::find_corrupt_values(files, each.path), std::back_inserter(corrupt));
  std::multimap<std::string_view, std::pair<const backend::CorruptValue*, mvcc::KeyValueView>> wanted;
  // The lease follows the value, so the corruption of a compressed record usually reaches it.
  for (const backend::CorruptValue& each : corrupt)
    if (mvcc::KeyValueView pair; mvcc::decode(each.value, pair) || !pair.value.empty())
      wanted.emplace(pair.key, std::pair(&each, pair));
  Replica::Values restored;
  std::set<std::string> ambiguous;
  api::ParsedRequest request;
  const auto try_entry = [&](const raft::Entry& entry) {
    if (entry.type != raft::EntryType::normal || entry.data.empty() || !request.parse(entry.data.view())) return;
    for (const api::PutReference& put : api::put_references(request))
      for (auto [at, end] = wanted.equal_range(put.key); at != end; ++at) {
        auto [record, pair] = at->second;
        if (pair.value.size() != put.value.size()) continue;
        pair.value = put.value;
        if (put.lease) pair.lease = put.lease;
        const std::string bytes = mvcc::encode(pair);
        if (record->is_original(bytes) && restored.emplace(record->key, bytes).first->second != bytes)
          ambiguous.insert(record->key);
      }
  };
  // An unreadable WAL is reported elsewhere, and so is a record that stays lost.
  for (const Replica& donor : replicas)
    if (!wanted.empty()) wal::visit_readable_entries(files, donor.wal_path, try_entry).IgnoreError();
  for (const std::string& key : ambiguous) restored.erase(key);
  return restored;
}

Records read_gaps(DatabaseFile& donor, std::vector<Gap> gaps) {
  Records records;
  for (Gap& gap : gaps)
    if (gap.records_max > 0)
      backend::scan_readable(donor, gap, [&](std::string_view key, std::string_view value) {
        records.push_back({gap.bucket, std::string(key), std::string(value)});
        --gap.records_max;
        return gap.records_max > 0;
      });
  return records;
}

Records read_record(DatabaseFile& file, std::string_view key) {
  return read_gaps(file, {{.from = std::string(key), .to = std::string(key) + '\0', .records_max = 1}});
}

// A revision has the same record on all members.
std::optional<std::string> borrow(const Donors& donors, std::string_view key) {
  for (const auto& donor : donors.files)
    if (Records found = read_record(*donor, key); !found.empty()) return std::move(found.front().value);
  const auto logged = donors.from_wal->find(key);
  return logged != donors.from_wal->end() ? std::optional(logged->second) : std::nullopt;
}

// Returns the donor's key-value records in the gaps of `copy`, without those that the copy's compaction has deleted, as
// far as the two files show that. The rebuild verifies the result against its digest.
Records read_compacted_gaps(DatabaseFile& donor, DatabaseFile& copy, std::vector<Gap> gaps) {
  const int64_t compacted = stored_revision(copy, backend::kFinishedCompactKey);
  if (stored_revision(donor, backend::kFinishedCompactKey) >= compacted) return {};
  for (Gap& gap : gaps) gap.records_max = gap.bucket == Bucket::key ? UINT64_MAX : 0;
  Records records = read_gaps(donor, std::move(gaps));
  backend::RevisionKey id;
  mvcc::KeyValueView pair;
  std::map<std::string, backend::RevisionPair, std::less<>> newest;  // of their keys, up to the compaction
  for (const backend::StoredRecord& record : records)
    if (mvcc::decode(record.value, pair)) newest.emplace(pair.key, backend::RevisionPair{});
  for (DatabaseFile* file : {&donor, &copy})
    backend::scan_readable(*file, {.from = {}}, [&](std::string_view key, std::string_view value) {
      if (!mvcc::decode_record(key, value, id, pair) || id.revision.main > compacted) return false;
      if (const auto found = newest.find(pair.key); found != newest.end())
        found->second = std::max(found->second, id.revision);
      return true;
    });
  std::erase_if(records, [&](const backend::StoredRecord& record) {
    return mvcc::decode_record(record.key, record.value, id, pair) &&
           (id.revision < newest[std::string(pair.key)] || (id.tombstone && id.revision.main < compacted));
  });
  return records;
}

// Returns the donors' key-value records that belong into a gap of `copy` even though its digest can't confirm that.
Records read_partial_gap(DatabaseFile& original, DatabaseFile& copy, const Donors& donors, const Gap& gap) {
  std::set<std::string> keys;
  const auto want = [&](std::string_view key) {
    if (gap.contains(key) && read_record(copy, key).empty()) keys.emplace(key);
  };
  for (const auto cursor = original.cursor_near(Bucket::key, gap.from);;) {
    const absl::StatusOr<bool> more = cursor->next();
    if (cursor->is_at_corrupt_value()) want(cursor->key());
    if (more.ok() ? !*more || !gap.contains(cursor->key()) : !backend::is_corruption(more.status())) break;
  }
  const int64_t compacted = stored_revision(copy, backend::kScheduledCompactKey);
  const Index applied = datadir::consistent_index_of(copy).value_or(Index(0));
  for (const auto& donor : donors.files) {
    const Index donor_applied = datadir::consistent_index_of(*donor).value_or(Index(0));
    if (gap.to.empty() && (!donor_applied || donor_applied > applied)) continue;  // it may have later revisions
    // A record that the copy has compacted could bring a deleted key back.
    const int64_t after = stored_revision(*donor, backend::kFinishedCompactKey) >= compacted ? 0 : compacted;
    backend::scan_readable(*donor, gap, [&](std::string_view key, std::string_view) {
      if (main_revision(key) > after) want(key);
      return true;
    });
  }
  Records records;
  for (const std::string& key : keys)
    if (std::optional<std::string> value = borrow(donors, key))
      records.push_back({Bucket::key, key, *std::move(value)});
  return records;
}

// Runs the rebuild of one replica, and keeps Replica::rebuilt and Replica::gaps up to date.
class ReplicaRebuild {
 public:
  // Copies what the replica itself has.
  ReplicaRebuild(env::FileSystem& files, Replica& replica, std::string target)
      : files_(files), replica_(replica), target_(std::move(target)) {
    record(begin());
  }
  void complete(const std::vector<Replica>& replicas) {
    if (rebuild_ != nullptr) record(fill_gaps(open_donors(files_, replicas, replica_)));
  }

 private:
  absl::Status begin() {
    RETURN_IF_ERROR(files_.open(target_, env::OpenMode::create).status());
    auto begun = backend::begin_rebuild({.path = target_}, mvcc::kRecordFormat, files_, quiet_, replica_.path);
    RETURN_IF_ERROR(begun.status());
    rebuild_ = *std::move(begun);
    return advance({}, replica_.gaps);
  }

  // Continues until the rebuild has gaps or is done.
  absl::Status advance(Records offered, std::vector<Gap>& gaps) {
    constexpr size_t kStepBytes = 16 << 20;
    do {
      auto progress = rebuild_->step(kStepBytes, std::exchange(offered, {}));
      RETURN_IF_ERROR(progress.status());
      gaps = std::move(progress->gaps);
      if (progress->is_done) rebuild_.reset();
    } while (rebuild_ != nullptr && gaps.empty());
    return absl::OkStatus();
  }

  absl::Status fill_gaps(const Donors& donors) {
    for (const auto& donor : donors.files) {
      RETURN_IF_ERROR(advance(read_gaps(*donor, replica_.gaps), replica_.gaps));
      if (rebuild_ == nullptr) return absl::OkStatus();
      const auto copy = backend::open_corrupt_lmdb_file(files_, rebuild_->copy_path());
      RETURN_IF_ERROR(copy.status());
      RETURN_IF_ERROR(advance(read_compacted_gaps(*donor, **copy, replica_.gaps), replica_.gaps));
      if (rebuild_ == nullptr) return absl::OkStatus();
    }
    const auto original = backend::open_donor_lmdb_file(files_, replica_.path);
    RETURN_IF_ERROR(original.status());
    for (const Gap& gap : replica_.gaps)
      if (gap.bucket == Bucket::key) RETURN_IF_ERROR(fill_partially(**original, donors, gap));
    RETURN_IF_ERROR(advance({}, replica_.gaps));
    if (rebuild_ == nullptr) return absl::OkStatus();
    rebuild_->accept_gaps();
    std::vector<Gap> none;
    return advance({}, none);
  }

  absl::Status fill_partially(DatabaseFile& original, const Donors& donors, const Gap& gap) {
    const auto copy = backend::open_corrupt_lmdb_file(files_, rebuild_->copy_path());
    RETURN_IF_ERROR(copy.status());
    return rebuild_->add_unverified(read_partial_gap(original, **copy, donors, gap));
  }

  void record(const absl::Status& status) {
    replica_.rebuilt = rebuild_ != nullptr ? rebuild_->copy_path() : target_;
    if (status.ok()) return;
    replica_.rebuilt = status;
    rebuild_.reset();
  }

  env::FileSystem& files_;
  Replica& replica_;
  const std::string target_;
  NullLogger quiet_;
  std::unique_ptr<backend::OfflineRebuild> rebuild_;  // null when it is done or has failed
};

std::string describe_loss(const Gap& gap) {
  if (gap.bucket == Bucket::key)
    return fmt::format("changes of unknown keys from revision {} {}, and perhaps at other revisions",
                       main_revision(gap.from), gap.to.empty() ? "on" : fmt::format("to {}", main_revision(gap.to)));
  return fmt::format("records of the bucket \"{}\"{}", backend::name(gap.bucket),
                     gap.bucket == Bucket::lease  ? "; the keys of these leases no longer expire"
                     : gap.bucket == Bucket::auth ? "; old JWTs may be valid again, so change their key"
                                                  : "");
}

// Reads a rebuilt file, and replaces its corrupt values with the donors' copies.
class RebuiltDatabase final : public DatabaseFile {
 public:
  RebuiltDatabase(std::unique_ptr<DatabaseFile> file, std::string path, Donors donors, CorruptionOptions options,
                  CorruptionHandling& handling)
      : DatabaseFile(std::move(path)),
        file_(std::move(file)),
        donors_(std::move(donors)),
        options_(options),
        handling_(handling) {}

  absl::Status drop_gaps(const std::vector<Gap>& gaps);

  uint64_t bytes() const override { return file_->bytes(); }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override;

 private:
  class RepairingCursor;
  absl::StatusOr<bool> is_intact() override { return file_->confirm(absl::OkStatus()).ok(); }
  absl::Status drop_value(const std::string& key);

  const std::unique_ptr<DatabaseFile> file_;
  const Donors donors_;
  const CorruptionOptions options_;
  CorruptionHandling& handling_;
  bool disables_auth_ = false;
};

class RebuiltDatabase::RepairingCursor final : public backend::RecordCursor {
 public:
  RepairingCursor(RebuiltDatabase& database, Bucket bucket)
      : database_(database), bucket_(bucket), all_(database.file_->cursor(bucket)) {}

  absl::StatusOr<bool> next() override {
    while (true) {
      absl::StatusOr<bool> more = all_->next();
      key_ = all_->key();
      value_ = all_->value();
      if (more.value_or(false) && bucket_ == Bucket::auth && database_.disables_auth_ && key_ == auth::kEnabledKey)
        continue;
      if (bucket_ != Bucket::key || !all_->is_at_corrupt_value()) return more;
      borrowed_ = borrow(database_.donors_, key_);
      if (borrowed_) {
        value_ = *borrowed_;
        return true;
      }
      RETURN_IF_ERROR(database_.drop_value(std::string(key_)));
    }
  }

 private:
  RebuiltDatabase& database_;
  const Bucket bucket_;
  const std::unique_ptr<Cursor> all_;
  std::optional<std::string> borrowed_;
};

std::unique_ptr<DatabaseFile::Cursor> RebuiltDatabase::cursor(Bucket bucket) {
  return std::make_unique<RepairingCursor>(*this, bucket);
}

absl::Status RebuiltDatabase::drop_value(const std::string& key) {
  std::string change = "a change of an unknown key";
  const std::string revision = key.substr(0, backend::kRevisionKeyBytes);
  if (const auto chunk = file_->cursor_near(Bucket::index, revision); chunk->next().value_or(false))
    mvcc::visit_indexed_records(chunk->value(), [&](const backend::RevisionKey& id, std::string_view name) {
      if (backend::RevisionKeyBytes(id).view() == key)
        change = fmt::format("{} {}", id.tombstone ? "delete" : "put", quote_text(name));
    });
  change += fmt::format(" (revision {})", main_revision(key));
  if (!options_.drops_corrupt_data) return absl::DataLossError("no database has an intact copy of " + change);
  handling_.dropped.insert(change);
  return absl::OkStatus();
}

absl::Status RebuiltDatabase::drop_gaps(const std::vector<Gap>& gaps) {
  for (const Gap& gap : gaps) {
    if (gap.bucket == Bucket::local) continue;  // it isn't copied
    if (!options_.drops_corrupt_data || gap.bucket == Bucket::meta)
      return absl::DataLossError(
          fmt::format("no database has the lost records of the bucket \"{}\"", backend::name(gap.bucket)));
    handling_.dropped.insert(describe_loss(gap));
    if (gap.bucket == Bucket::lease) handling_.lease_gaps.push_back(gap);
    if (gap.bucket == Bucket::key)
      handling_.unnamed =
          std::max(handling_.unnamed, static_cast<int64_t>(std::min<uint64_t>(gap.records_max, INT32_MAX)));
  }
  // Auth must not be disabled silently, and must not stay enabled without an administrator.
  const bool is_enabled = get(Bucket::auth, auth::kEnabledKey).value_or(std::nullopt) == "\1";
  if (is_enabled ? get(Bucket::auth_users, auth::kRoot).value_or(std::nullopt).has_value()
                 : std::ranges::count(gaps, Bucket::auth, &Gap::bucket) == 0)
    return absl::OkStatus();
  if (!options_.disables_auth)
    return absl::DataLossError(
        fmt::format("{} has lost {}. With --drop-damaged and --disable-auth, the new cluster starts without auth",
                    path_, is_enabled ? "the root user" : "the record that says whether auth is on"));
  disables_auth_ = true;
  handling_.dropped.insert(
      "auth is OFF; create the root user and run `holdfastctl auth enable` before clients can connect");
  return absl::OkStatus();
}

}  // namespace

int64_t main_revision(std::string_view key) {
  backend::RevisionKey id;
  return backend::parse_revision_key(key.substr(0, backend::kRevisionKeyBytes), id) ? id.revision.main : 0;
}

int64_t stored_revision(DatabaseFile& file, std::string_view name) {
  return main_revision(file.get(Bucket::meta, name).value_or(std::nullopt).value_or(""));
}

void rebuild_databases(env::FileSystem& files, std::vector<Replica>& replicas, const std::string& directory) {
  const auto from_wal = std::make_shared<const Replica::Values>(restore_from_wals(files, replicas));
  std::vector<std::unique_ptr<ReplicaRebuild>> rebuilds;
  for (Replica& replica : replicas) {
    if (!replica.is_corrupt) continue;
    replica.from_wal = from_wal;
    rebuilds.push_back(
        std::make_unique<ReplicaRebuild>(files, replica, fmt::format("{}/rebuilt-{}", directory, rebuilds.size())));
  }
  for (const auto& rebuild : rebuilds) rebuild->complete(replicas);
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_rebuilt_database(env::FileSystem& files,
                                                                    const std::vector<Replica>& replicas, size_t chosen,
                                                                    CorruptionOptions options,
                                                                    CorruptionHandling& handling) {
  const Replica& replica = replicas.at(chosen);
  RETURN_IF_ERROR(replica.rebuilt.status());
  auto file = backend::open_corrupt_lmdb_file(files, *replica.rebuilt);
  RETURN_IF_ERROR(file.status());
  auto database = std::make_unique<RebuiltDatabase>(*std::move(file), replica.path,
                                                    open_donors(files, replicas, replica), options, handling);
  RETURN_IF_ERROR(database->drop_gaps(replica.gaps));
  return database;
}

}  // namespace holdfast::recovery
