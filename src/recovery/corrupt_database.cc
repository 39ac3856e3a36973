#include "recovery/corrupt_database.h"

#include <optional>
#include <utility>

#include "auth/auth_store.h"
#include "backend/lmdb_file.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "mvcc/store.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;
using backend::DatabaseFile;
using backend::RevisionPair;

constexpr RevisionPair kEnd{INT64_MAX, 0};

// Returns the value of a record, unless it is missing or corrupt. Skips other corrupt records.
std::optional<std::string> find_readable(DatabaseFile& file, Bucket bucket, const std::string& key) {
  const auto cursor = file.cursor_near(bucket, key);
  for (absl::StatusOr<bool> more; (more = cursor->next()).value_or(cursor->is_at_corrupt_value());) {
    if (cursor->key() > key) break;
    if (more.ok() && cursor->key() == key) return std::string(cursor->value());
  }
  return std::nullopt;
}

class CorruptDatabase final : public DatabaseFile {
 public:
  CorruptDatabase(std::unique_ptr<DatabaseFile> file, std::string path, bool drops_corrupt_data,
                  CorruptionHandling& handling)
      : DatabaseFile(std::move(path)),
        file_(std::move(file)),
        drops_corrupt_data_(drops_corrupt_data),
        handling_(handling) {}

  void add_donor(std::unique_ptr<DatabaseFile> donor) { donors_.push_back(std::move(donor)); }
  absl::Status check_auth(bool may_disable);

  uint64_t bytes() const override { return file_->bytes(); }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override;

 private:
  class RepairingCursor;
  absl::StatusOr<bool> is_intact() override { return file_->confirm(absl::OkStatus()).ok(); }
  std::optional<std::string> borrow(const std::string& key);
  void note_lost_records(RevisionPair after, RevisionPair before, const absl::Status& corruption);

  const std::unique_ptr<DatabaseFile> file_;
  const bool drops_corrupt_data_;
  CorruptionHandling& handling_;
  std::vector<std::unique_ptr<DatabaseFile>> donors_;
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
    if (!corruption.ok()) database_.note_lost_records(revision_, id.revision, corruption);
    revision_ = id.revision;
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
  for (const auto& donor : donors_)
    if (std::optional<std::string> value = find_readable(*donor, Bucket::key, key)) {
      handling_.borrowed.insert(key);
      return value;
    }
  return std::nullopt;
}

// The index snapshot knows the keys of all but the last records.
void CorruptDatabase::note_lost_records(RevisionPair after, RevisionPair before, const absl::Status& corruption) {
  const std::string from{std::string_view(backend::RevisionKeyBytes(after))};
  RevisionPair named = after;
  bool is_complete = false;
  for (const auto chunks = file_->cursor_near(Bucket::index, from); !is_complete && chunks->next().value_or(false);) {
    if (chunks->value().empty()) break;  // it was corrupt
    mvcc::visit_indexed_records(chunks->value(), [&](const backend::RevisionKey& id, std::string_view key) {
      is_complete = id.revision >= before;
      if (id.revision <= after || is_complete) return;
      named = id.revision;
      handling_.dropped.insert(
          fmt::format("{} {} (revision {})", id.tombstone ? "delete" : "put", go_quote(key), named.main));
    });
  }
  // The end of the bucket reveals records that are missing anywhere.
  if (!is_complete || named == after)
    handling_.dropped.insert(fmt::format("perhaps others {}: {}",
                                         before == kEnd
                                             ? "at unknown revisions"
                                             : fmt::format("between the revisions {} and {}", named.main, before.main),
                                         message(corruption)));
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

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_corrupt_database(env::FileSystem& files, const std::string& path,
                                                                    const CorruptionOptions& options,
                                                                    CorruptionHandling& handling) {
  auto file = backend::open_corrupt_lmdb_file(files, path);
  if (!file.ok()) return file;
  auto database = std::make_unique<CorruptDatabase>(*std::move(file), path, options.drops_corrupt_data, handling);
  for (const std::string& other : options.donors) {
    auto donor = backend::open_corrupt_lmdb_file(files, other);
    if (!donor.ok()) donor = backend::open_database_file(files, other);
    if (donor.ok()) database->add_donor(*std::move(donor));
  }
  if (options.drops_corrupt_data) RETURN_IF_ERROR(database->check_auth(options.disables_auth));
  return database;
}

}  // namespace holdfast::recovery
