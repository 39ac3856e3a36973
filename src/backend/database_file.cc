#include "backend/database_file.h"

#include "backend/bbolt_reader.h"
#include "backend/lmdb_file.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::backend {

absl::Status DatabaseFile::confirm(const absl::Status& outcome) {
  const absl::StatusOr<bool> intact = is_intact();
  if (!intact.ok()) return outcome.ok() ? intact.status() : outcome;
  if (*intact) return outcome;
  return absl::AbortedError(fmt::format(
      "{} changed while it was read. Try again, stop the member first, or use `holdfastctl snapshot save`", path_));
}

absl::Status DatabaseFile::for_each(Bucket bucket, absl::FunctionRef<absl::Status(const Cursor&)> visit) {
  for (const auto at = cursor(bucket);;) {
    const absl::StatusOr<bool> more = at->next();
    if (!more.value_or(false)) return more.status();
    RETURN_IF_ERROR(visit(*at));
  }
}

absl::StatusOr<std::optional<std::string>> DatabaseFile::get(Bucket bucket, std::string_view key) {
  for (const auto at = cursor(bucket);;) {
    const absl::StatusOr<bool> more = at->next();
    if (!more.ok()) return more.status();
    if (!*more || at->key() > key) return std::nullopt;
    if (at->key() == key) return std::string(at->value());
  }
}

absl::Status DatabaseFile::check(absl::FunctionRef<bool(Bucket, std::string_view, std::string_view)> is_valid) {
  for (const Bucket bucket : kBucketsByName)
    RETURN_IF_ERROR(for_each(bucket, [&](const Cursor& at) {
      if (is_valid(bucket, at.key(), at.value())) return absl::OkStatus();
      return at.corrupted(fmt::format("a record of the bucket \"{}\" is damaged", name(bucket)));
    }));
  return absl::OkStatus();
}

absl::StatusOr<FileFormat> format_of(env::FileSystem& files, const std::string& path) {
  const auto file = files.open(path, env::OpenMode::read);
  if (absl::IsNotFound(file.status())) return FileFormat::missing;
  if (!file.ok()) return file.status();
  constexpr uint64_t kMagicOffset = 16, kPageBytesMin = 1024, kPageBytesMax = 64 << 10;
  for (uint64_t page = 0; page <= kPageBytesMax; page = std::max(2 * page, kPageBytesMin)) {
    char head[kMagicOffset + 4] = {};
    const auto got = (*file)->read_at(page, head, sizeof head);
    if (!got.ok()) return got.status();
    if (*got == 0) return page == 0 ? FileFormat::empty : FileFormat::unknown;
    const std::string_view magic(head + kMagicOffset, 4);
    if (magic == "\xED\xDA\x0C\xED") return FileFormat::bbolt;
    if (magic == "\xDE\xC0\xEF\xBE") return FileFormat::lmdb;
  }
  return FileFormat::unknown;
}

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_database_file(env::FileSystem& files, const std::string& path) {
  const auto format = format_of(files, path);
  if (!format.ok()) return format.status();
  if (*format == FileFormat::lmdb) return open_lmdb_file(files, path);
  auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  return BboltFile::open(*std::move(file), path);
}

namespace {

// Limits the memory of a commit whose records are tiny.
constexpr size_t kPieceRecords = 50'000;

absl::StatusOr<std::string> last_key_of(Engine& engine) {
  std::string last;
  const auto reader = engine.make_reader();
  reader->begin();
  reader->scan_back(Bucket::key, {}, [&](std::string_view key, std::string_view) {
    last = key;
    return false;
  });
  reader->end();
  if (reader->has_error()) return reader->take_error();
  return last;
}

// The small buckets are simply imported again.
absl::Status import_bucket(DatabaseFile& file, Engine& engine, Bucket bucket,
                           absl::FunctionRef<absl::Status()> after_commit, size_t commit_bytes, Source source) {
  const absl::StatusOr<std::string> imported = bucket == Bucket::key ? last_key_of(engine) : std::string();
  if (!imported.ok()) return imported.status();
  if (!imported->empty()) coverage_probe<"backend.import_continued">();
  const auto cursor = file.cursor_near(bucket, *imported);
  absl::StatusOr<bool> more = cursor->next();
  while (more.value_or(false) && cursor->key() <= *imported) more = cursor->next();
  while (more.ok() && *more) {
    absl::Status committed = engine.commit([&](Engine::Writer& writer) {
      size_t bytes = 0;
      for (size_t n = 0; n < kPieceRecords && bytes < commit_bytes && more.ok() && *more; ++n) {
        writer.put(bucket, cursor->key(), cursor->value());
        bytes += cursor->key().size() + cursor->value().size();
        more = cursor->next();
      }
    });
    if (!committed.ok()) return committed;
    if (more.ok() && *more) coverage_probe<"backend.import_in_several_commits">();
    if (source == Source::consumed && bucket == Bucket::key) RETURN_IF_ERROR(file.punch_passed_pages(*cursor));
    RETURN_IF_ERROR(after_commit());
  }
  return more.status();
}

}  // namespace

absl::Status import_database(DatabaseFile& file, Engine& engine, absl::FunctionRef<absl::Status()> after_commit,
                             size_t commit_bytes, Source source) {
  for (const Bucket bucket : kBucketsByName)
    RETURN_IF_ERROR(import_bucket(file, engine, bucket, after_commit, commit_bytes, source));
  return absl::OkStatus();
}

// A large value occupies whole pages, and smaller ones leave the rest of a page empty.
uint64_t imported_bytes(std::string_view key, std::string_view value) {
  constexpr uint64_t kPageBytes = 4096, kRecordHeaderBytes = 16;
  const uint64_t bytes = kRecordHeaderBytes + key.size() + value.size();
  const uint64_t in_pages =
      bytes > kPageBytes / 2 ? (bytes / kPageBytes + 1) * kPageBytes : kPageBytes / (kPageBytes / bytes);
  return in_pages + in_pages / 32;
}

}  // namespace holdfast::backend
