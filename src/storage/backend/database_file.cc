#include "backend/database_file.h"

#include <vector>

#include "backend/bbolt/bbolt_reader.h"
#include "backend/lmdb/lmdb_file.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "fmt/format.h"

namespace holdfast::backend {

namespace {

bool digest_matches(std::optional<RecordsDigest> expected, RecordsDigest found) {
  return expected.value_or(found) == found || mutant("backend.import_skips_digest");
}

}  // namespace

void RecordsDigest::add(Bucket bucket, std::string_view key, std::string_view record) {
  const uint64_t key_checksum = crc32c_extend(crc32c(name(bucket)), key);
  // Each step is a bijection, so later records can't hide a single difference.
  for (const uint64_t word : {key_checksum << 32 | crc32c(record), uint64_t{key.size()} << 32 | record.size()}) {
    value = (value ^ word) * 0x9E3779B97F4A7C15u;
    value ^= value >> 32;
  }
}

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
  RecordsDigest found;
  for (const Bucket bucket : kBucketsByName)
    RETURN_IF_ERROR(for_each(bucket, [&](const Cursor& at) {
      found.add(bucket, at.key(), at.value());
      if (is_valid(bucket, at.key(), at.value())) return absl::OkStatus();
      return at.corrupted(fmt::format("a record of the bucket \"{}\" is corrupt", name(bucket)));
    }));
  if (!digest_matches(digest_, found))
    return corruption_error(fmt::format("{} is corrupt: its records don't match their digest", path_));
  digest_ = found;
  return absl::OkStatus();
}

absl::StatusOr<RecordsDigest> DatabaseFile::verify() {
  RETURN_IF_ERROR(check([](Bucket, std::string_view, std::string_view) { return true; }));
  return digest_.value_or(RecordsDigest());
}

absl::StatusOr<FileFormat> format_of(env::FileSystem& files, const std::string& path) {
  const auto file = files.open(path, env::OpenMode::read);
  if (absl::IsNotFound(file.status())) return FileFormat::missing;
  if (!file.ok()) return file.status();
  constexpr uint64_t kMagicOffset = 16, kPageBytesMin = 1024, kPageBytesMax = 64 << 10;
  absl::StatusOr<FileFormat> unknown = FileFormat::unknown;
  for (uint64_t page = 0; page <= kPageBytesMax; page = std::max(2 * page, kPageBytesMin)) {
    char head[kMagicOffset + 4] = {};
    const auto got = (*file)->read_at(page, head, sizeof head);
    if (absl::IsDataLoss(got.status())) {  // the other meta page may be readable
      unknown = as_corruption(got.status());
      continue;
    }
    if (!got.ok()) return got.status();
    if (*got == 0) return page == 0 ? FileFormat::empty : unknown;
    const std::string_view magic(head + kMagicOffset, 4);
    if (magic == "\xED\xDA\x0C\xED") return FileFormat::bbolt;
    if (magic == "\xDE\xC0\xEF\xBE") return FileFormat::lmdb;
  }
  return unknown;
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

// Unlike Reader::scan(), this returns corruption in any bucket as an error.
absl::Status read_bucket(Engine& engine, Bucket bucket, Visitor visit) {
  const auto reader = engine.make_reader();
  reader->begin();
  absl::StatusOr<bool> more;
  for (const auto at = reader->cursor(bucket); (more = at->next()).value_or(false);)
    if (!visit(at->key(), at->value())) break;
  reader->end();
  return more.status();
}

absl::Status clear_bucket(Engine& engine, Bucket bucket) {
  while (true) {
    std::vector<std::string> keys;
    RETURN_IF_ERROR(read_bucket(engine, bucket, [&](std::string_view key, std::string_view) {
      keys.emplace_back(key);
      return keys.size() < kPieceRecords;
    }));
    if (keys.empty()) return absl::OkStatus();
    RETURN_IF_ERROR(engine.commit([&](Engine::Writer& writer) {
      for (const std::string& key : keys) writer.erase(bucket, key);
    }));
  }
}

absl::Status verify_import(Engine& engine, std::optional<RecordsDigest> expected) {
  constexpr size_t kMappedBytesMax = 16 << 20;  // limits the resident memory
  RecordsDigest found;
  size_t mapped_bytes = 0;
  for (const Bucket bucket : kBucketsByName)
    RETURN_IF_ERROR(read_bucket(engine, bucket, [&](std::string_view key, std::string_view value) {
      found.add(bucket, key, value);
      mapped_bytes += key.size() + value.size();
      if (mapped_bytes > kMappedBytesMax) {
        engine.release_pages();
        mapped_bytes = 0;
      }
      return true;
    }));
  engine.release_pages();
  if (digest_matches(expected, found)) return absl::OkStatus();
  return corruption_error("the imported database is corrupt: its records don't match the digest of their source");
}

// A continued import starts the small buckets over, because the caller may have changed them after an earlier attempt.
absl::Status import_bucket(DatabaseFile& file, Engine& engine, Bucket bucket,
                           absl::FunctionRef<absl::Status()> after_commit, size_t commit_bytes, Source source) {
  if (bucket != Bucket::key) RETURN_IF_ERROR(clear_bucket(engine, bucket));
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
  const absl::StatusOr<std::string> imported = last_key_of(engine);
  RETURN_IF_ERROR(imported.status());
  // An earlier attempt may have consumed the records that it imported.
  if (!file.digest() && imported->empty()) RETURN_IF_ERROR(file.verify().status());
  for (const Bucket bucket : kBucketsByName)
    RETURN_IF_ERROR(import_bucket(file, engine, bucket, after_commit, commit_bytes, source));
  RETURN_IF_ERROR(engine.evict_from_cache());
  return verify_import(engine, file.digest());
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
