#include "backend/lmdb/lmdb_file.h"

#include <optional>

#include "backend/compression.h"
#include "backend/lmdb/lmdb_reader.h"
#include "backend/lmdb/lmdb_state.h"
#include "backend/lmdb/unchecksummed_file.h"
#include "base/errors.h"

namespace holdfast::backend {

namespace {

class LmdbFile final : public DatabaseFile {
 public:
  LmdbFile(std::unique_ptr<env::File> file, std::string path) : DatabaseFile(std::move(path)), file_(std::move(file)) {}
  absl::Status open(lmdb::Needed needed);

  uint64_t bytes() const override { return found_.state.pages.count * found_.state.meta.page_bytes; }
  std::unique_ptr<Cursor> cursor(Bucket bucket) override {
    return std::make_unique<BucketCursor>(found_.state, bucket, std::string_view(), path_, nullptr);
  }
  std::unique_ptr<Cursor> cursor_near(Bucket bucket, const std::string& key) override {
    return std::make_unique<BucketCursor>(found_.state, bucket, key, path_, nullptr);
  }
  absl::Status check_pages() override {
    const auto corrupted = [](std::string_view key, uint64_t page) {
      return lmdb::corrupt_record(lmdb::kKeyTree, key, page);
    };
    return lmdb::in_file(lmdb::check_everything(found_.state, corrupted), path_);
  }
  absl::Status corruption_in_other_state() const override { return lmdb::in_file(found_.other_meta, path_); }

 private:
  absl::StatusOr<bool> is_intact() override;

  const std::unique_ptr<env::File> file_;
  bool has_lock_ = false;
  lmdb::FoundState found_;
};

absl::Status LmdbFile::open(lmdb::Needed needed) {
  // On a file system without locks, only a file that doesn't change can be read.
  has_lock_ = file_->try_lock_shared(kPinRequestOffset).ok();
  // What looks like corruption may come from a member that commits meanwhile, before it has seen the lock.
  for (int attempts_left = needed == lmdb::Needed::any_summary ? 0 : 2;; --attempts_left) {
    auto found = lmdb::find_state(*file_, path_, needed);
    if (attempts_left > 0 && (found.ok() ? !found->other_meta.ok() : is_corruption(found.status()))) continue;
    if (!found.ok()) return found.status();
    found_ = *std::move(found);
    return absl::OkStatus();
  }
}

absl::StatusOr<bool> LmdbFile::is_intact() {
  if (bytes() == 0) return true;
  const std::optional<uint64_t> promise = has_lock_ ? file_->find_lock().value_or(std::nullopt) : std::nullopt;
  if (promise && *promise >= kPinPromiseOffset && *promise - kPinPromiseOffset <= found_.state.meta.transaction)
    return true;
  const auto now = lmdb::newest_transaction(*file_, found_.state.meta.page_bytes);
  if (!now.ok()) return now.status();
  return *now == found_.newest_transaction;
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_file(env::FileSystem& files, const std::string& path,
                                                        lmdb::Needed needed) {
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto database = std::make_unique<LmdbFile>(*std::move(file), path);
  RETURN_IF_ERROR(database->open(needed));
  return database;
}

}  // namespace

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_lmdb_file(env::FileSystem& files, const std::string& path) {
  auto file = open_file(files, path, lmdb::Needed::small_parts);
  if (!absl::IsFailedPrecondition(file.status()) || is_corruption(file.status())) return file;
  ASSIGN_OR_RETURN(auto old, open_unchecksummed_file(files, path));
  if (old == nullptr) return file;
  return old;
}

absl::StatusOr<bool> lacks_checksums(env::FileSystem& files, const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, files.open(path, env::OpenMode::read));
  return is_unchecksummed(*file);
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_corrupt_lmdb_file(env::FileSystem& files, const std::string& path) {
  return open_file(files, path, lmdb::Needed::summary);
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_donor_lmdb_file(env::FileSystem& files, const std::string& path) {
  return open_file(files, path, lmdb::Needed::any_summary);
}

bool CorruptValue::is_original(std::string_view candidate) const {
  if (candidate.size() != value.size() || lmdb::record_checksum(lmdb::kKeyTree, key, candidate) != checksum)
    return false;
  std::string record;
  if (!compressed.empty() && !compress_record(key, candidate, checksum, record)) return false;
  const std::string_view found = compressed.empty() ? value : compressed,
                         wanted = compressed.empty() ? candidate : record;
  if (found.size() != wanted.size()) return false;
  size_t changed = 0;
  for (size_t i = 0; i < found.size(); ++i) changed += found[i] != wanted[i] && found[i] != '\0';
  return changed <= 1;
}

std::vector<CorruptValue> find_corrupt_values(env::FileSystem& files, const std::string& path) {
  constexpr size_t kBytesMax = 256 << 20;
  const auto file = files.open(path, env::OpenMode::read);
  const auto found = file.ok() ? lmdb::find_state(**file, path, lmdb::Needed::any_summary) : file.status();
  if (!found.ok()) return {};
  std::vector<CorruptValue> values;
  lmdb::TreeCursor cursor(found->state.pages, found->state.trees[lmdb::kKeyTree]);
  size_t bytes = 0;
  for (auto more = cursor.next(); more.value_or(is_corruption(more.status())) && bytes < kBytesMax;
       more = cursor.next()) {
    std::string_view value = more.ok() ? cursor.value().value_or("") : "";
    if (value.size() < lmdb::kChecksumBytes || lmdb::verify_record(lmdb::kKeyTree, cursor.key(), value)) continue;
    values.push_back(
        {std::string(cursor.key()), std::string(value), lmdb::load<uint32_t>(value.data() + value.size())});
    if (cursor.original_size() != 0) values.back().compressed = cursor.raw_value().value_or("");
    bytes += sizeof(CorruptValue) + value.size() + values.back().compressed.size();
  }
  return values;
}

void scan_readable(DatabaseFile& file, const Gap& gap, Visitor visit) {
  scan_readable(*file.cursor_near(gap.bucket, gap.from), gap, visit);
}

void scan_readable(RecordCursor& cursor, const Gap& gap, Visitor visit) {
  const bool can_continue = dynamic_cast<BucketCursor*>(&cursor) != nullptr;  // a bbolt cursor ends at its first error
  for (absl::StatusOr<bool> more = cursor.next(); more.value_or(can_continue && is_corruption(more.status()));
       more = cursor.next()) {
    if (!more.ok() || cursor.key() < gap.from) continue;
    if (!gap.contains(cursor.key()) || !visit(cursor.key(), cursor.value())) return;
  }
}

}  // namespace holdfast::backend
