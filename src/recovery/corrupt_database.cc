#include "recovery/corrupt_database.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "auth/auth_store.h"
#include "backend/backend.h"
#include "backend/lmdb_engine.h"
#include "backend/lmdb_file.h"
#include "base/errors.h"
#include "base/text.h"
#include "cluster/repair_messages.h"
#include "fmt/format.h"
#include "mvcc/store.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;
using backend::DatabaseFile;
using backend::RevisionPair;

constexpr RevisionPair kEnd{INT64_MAX, 0};

using Donors = std::vector<std::unique_ptr<DatabaseFile>>;
using Records = std::map<std::string, std::string>;

Donors open_donors(env::FileSystem& files, const std::vector<std::string>& paths) {
  Donors donors;
  for (const std::string& path : paths) {
    auto donor = backend::open_corrupt_lmdb_file(files, path);
    if (!donor.ok()) donor = backend::open_database_file(files, path);
    if (donor.ok()) donors.push_back(*std::move(donor));
  }
  return donors;
}

// If the record is unreadable, all revisions count as compacted.
int64_t compacted_revision(DatabaseFile& file) {
  const auto stored = file.get(Bucket::meta, backend::kScheduledCompactKey);
  if (!stored.ok()) return kEnd.main - 1;
  backend::RevisionKey id;
  return backend::parse_revision_key(stored->value_or(""), id) ? id.revision.main : 0;
}

std::string key_of(RevisionPair revision) { return std::string(backend::RevisionKeyBytes(revision).view()); }

class CorruptDatabase final : public DatabaseFile {
 public:
  CorruptDatabase(std::unique_ptr<DatabaseFile> file, std::string path, bool drops_corrupt_data,
                  CorruptionHandling& handling)
      : DatabaseFile(std::move(path)),
        file_(std::move(file)),
        drops_corrupt_data_(drops_corrupt_data),
        handling_(handling) {}

  void set_donors(Donors donors) { donors_ = std::move(donors); }
  absl::Status check_auth(bool may_disable);

  uint64_t bytes() const override { return file_->bytes(); }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override;

 private:
  class RepairingCursor;
  absl::StatusOr<bool> is_intact() override { return file_->confirm(absl::OkStatus()).ok(); }
  std::optional<std::string> borrow(const std::string& key);
  void borrow_uncompacted(RevisionPair after, RevisionPair before, Records& found);
  Records fill_gap(RevisionPair after, RevisionPair before, const absl::Status& corruption);

  const std::unique_ptr<DatabaseFile> file_;
  const bool drops_corrupt_data_;
  CorruptionHandling& handling_;
  Donors donors_;
  bool disables_auth_ = false;
};

class CorruptDatabase::RepairingCursor final : public backend::RecordCursor {
 public:
  RepairingCursor(CorruptDatabase& database, Bucket bucket)
      : database_(database), bucket_(bucket), all_(database.file_->cursor(bucket)) {}

  absl::StatusOr<bool> next() override {
    absl::StatusOr<bool> more = next_readable();
    const bool hides = bucket_ == Bucket::auth && database_.disables_auth_ && key_ == auth::kEnabledKey;
    return more.value_or(false) && hides ? next_readable() : more;
  }

 private:
  absl::StatusOr<bool> next_mended();
  absl::StatusOr<bool> next_readable();

  CorruptDatabase& database_;
  const Bucket bucket_;
  const std::unique_ptr<Cursor> all_;
  std::optional<std::string> borrowed_;
  Records queued_;  // the records of a gap, and the one after it
  Records::node_type current_;
  bool is_at_end_ = false;
  RevisionPair revision_;  // of the last record of Bucket::key
};

absl::StatusOr<bool> CorruptDatabase::RepairingCursor::next_mended() {
  absl::StatusOr<bool> more = all_->next();
  key_ = all_->key();
  value_ = all_->value();
  if (!all_->is_at_corrupt_value()) return more;
  borrowed_ = database_.borrow(std::string(key_));
  if (!borrowed_) return more;
  value_ = *borrowed_;
  return true;
}

absl::StatusOr<bool> CorruptDatabase::RepairingCursor::next_readable() {
  if (!queued_.empty()) {
    current_ = queued_.extract(queued_.begin());
    key_ = current_.key();
    value_ = current_.mapped();
    return true;
  }
  if (is_at_end_) return false;
  absl::Status corruption;
  absl::StatusOr<bool> more = next_mended();
  while (backend::is_corruption(more.status()) && database_.drops_corrupt_data_ && bucket_ != Bucket::meta) {
    corruption.Update(more.status());
    more = next_mended();
  }
  if (!more.ok()) return more;
  if (bucket_ == Bucket::key) {
    backend::RevisionKey id{kEnd};
    if (*more) backend::parse_revision_key(key_, id);
    if (!corruption.ok()) queued_ = database_.fill_gap(revision_, id.revision, corruption);
    revision_ = id.revision;
    if (!queued_.empty()) {
      if (*more) queued_.emplace(key_, value_);
      is_at_end_ = !*more;
      return next_readable();
    }
  } else if (!corruption.ok()) {
    database_.handling_.dropped.insert(
        fmt::format("records of the bucket \"{}\"{}", backend::name(bucket_),
                    bucket_ == Bucket::lease  ? "; the keys of these leases no longer expire"
                    : bucket_ == Bucket::auth ? "; old JWTs may be valid again, so change their key"
                                              : ""));
  }
  return more;
}

std::unique_ptr<DatabaseFile::Cursor> CorruptDatabase::cursor(Bucket bucket) {
  return std::make_unique<RepairingCursor>(*this, bucket);
}

// A revision has the same record on all members.
std::optional<std::string> CorruptDatabase::borrow(const std::string& key) {
  std::optional<std::string> found;
  for (size_t i = 0; i < donors_.size() && !found; ++i)
    backend::scan_readable(*donors_[i], {.from = key, .to = key + '\0'}, [&](std::string_view, std::string_view value) {
      found = value;
      return false;
    });
  return found;
}

// Without the index snapshot, only records after the last compaction are known to belong here. An older one could bring
// a deleted key back.
void CorruptDatabase::borrow_uncompacted(RevisionPair after, RevisionPair before, Records& found) {
  const RevisionPair uncompacted{compacted_revision(*file_) + 1, 0};
  if (uncompacted.main > 1 && after < uncompacted)
    handling_.dropped.insert(fmt::format(
        "keys that were last written between the revisions {} and {}, which can't be told from compacted ones",
        after.main, std::min(before, uncompacted).main));
  if (before == kEnd) return;  // a donor may be ahead
  const RevisionPair first = std::max(RevisionPair{after.main, after.sub + 1}, uncompacted);
  for (const auto& donor : donors_)
    backend::scan_readable(*donor, {.from = key_of(first), .to = key_of(before)},
                           [&](std::string_view key, std::string_view value) {
                             found.emplace(key, value);
                             return true;
                           });
}

// Returns the lost records that donors have, and lists the others as dropped.
// The index snapshot knows the keys of all but the last records.
Records CorruptDatabase::fill_gap(RevisionPair after, RevisionPair before, const absl::Status& corruption) {
  const std::string from = key_of(after);
  Records found;
  RevisionPair named = after;
  bool is_complete = false;
  for (const auto chunks = file_->cursor_near(Bucket::index, from); !is_complete && chunks->next().value_or(false);) {
    if (chunks->value().empty()) break;  // it was corrupt
    mvcc::visit_indexed_records(chunks->value(), [&](const backend::RevisionKey& id, std::string_view key) {
      is_complete = id.revision >= before;
      if (id.revision <= after || is_complete) return;
      named = id.revision;
      const std::string stored(backend::RevisionKeyBytes(id).view());
      if (std::optional<std::string> value = borrow(stored))
        found.emplace(stored, *std::move(value));
      else
        handling_.dropped.insert(
            fmt::format("{} {} (revision {})", id.tombstone ? "delete" : "put", go_quote(key), named.main));
    });
  }
  if (!is_complete) borrow_uncompacted(named, before, found);
  // The end of the bucket reveals records that are missing anywhere.
  if (!is_complete || named == after)
    handling_.dropped.insert(fmt::format("perhaps others {}: {}",
                                         before == kEnd
                                             ? "at unknown revisions"
                                             : fmt::format("between the revisions {} and {}", named.main, before.main),
                                         message(corruption)));
  return found;
}

// Auth must not be disabled silently, and must not stay enabled without an administrator.
absl::Status CorruptDatabase::check_auth(bool may_disable) {
  const bool is_enabled = get(Bucket::auth, auth::kEnabledKey).value_or(std::nullopt) == "\1";
  // Only the end of the bucket would reveal a stale page.
  if (is_enabled ? get(Bucket::auth_users, auth::kRoot).value_or(std::nullopt).has_value()
                 : file_->for_each(Bucket::auth, [](const Cursor&) { return absl::OkStatus(); }).ok())
    return absl::OkStatus();
  if (!may_disable)
    return absl::DataLossError(
        fmt::format("{} has lost {}. With --drop-damaged and --disable-auth, the new cluster starts without auth",
                    path_, is_enabled ? "the user root" : "the record that says whether auth is on"));
  disables_auth_ = true;
  handling_.dropped.insert(
      "auth is OFF; see to the user root and run `holdfastctl auth enable` before clients can connect");
  return absl::OkStatus();
}

}  // namespace

absl::Status rebuild_database(env::FileSystem& files, const std::string& path, const std::vector<std::string>& donors,
                              const std::string& target) {
  NullLogger quiet;
  const Thresholds thresholds;
  RETURN_IF_ERROR(files.open(target, env::OpenMode::create).status());
  const auto rebuild = backend::begin_rebuild({.path = target}, mvcc::kRecordFormat, files, quiet, path);
  RETURN_IF_ERROR(rebuild.status());
  Donors opened = open_donors(files, donors);
  // A donor that has compacted less may offer records that don't belong here, so it is asked last.
  std::ranges::stable_sort(opened, {}, [](const auto& donor) { return compacted_revision(*donor); });
  size_t unasked = opened.size();
  std::string first_gap;
  for (std::vector<backend::StoredRecord> offered;;) {
    const auto progress = (*rebuild)->step(thresholds.import_commit_bytes, std::exchange(offered, {}));
    if (!progress.ok() || progress->is_done) return progress.status();
    if (progress->gaps.empty()) continue;
    if (first_gap < progress->gaps.front().from) {  // a limited number of gaps is open at a time
      first_gap = progress->gaps.front().from;
      unasked = opened.size();
    }
    if (unasked == 0)
      return absl::DataLossError(fmt::format("no directory has the lost records of the bucket \"{}\"",
                                             backend::name(progress->gaps.front().bucket)));
    const auto scan = [&](const backend::Gap& gap, backend::Visitor visit) {
      backend::scan_readable(*opened[unasked - 1], gap, visit);
    };
    offered = cluster::donate_records({.gaps = progress->gaps}, thresholds, scan).records;
    --unasked;
  }
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_corrupt_database(env::FileSystem& files, const std::string& path,
                                                                    const CorruptionOptions& options,
                                                                    CorruptionHandling& handling) {
  auto file = backend::open_corrupt_lmdb_file(files, options.rebuilt.empty() ? path : options.rebuilt);
  if (!file.ok()) return file;
  auto database = std::make_unique<CorruptDatabase>(*std::move(file), path, options.drops_corrupt_data, handling);
  database->set_donors(open_donors(files, options.donors));
  if (options.drops_corrupt_data) RETURN_IF_ERROR(database->check_auth(options.disables_auth));
  return database;
}

}  // namespace holdfast::recovery
