#include "recovery/snapshot_file.h"

#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "apply/database_check.h"
#include "base/advice.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "mvcc/key_value.h"
#include "mvcc/store.h"

namespace holdfast::recovery {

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

absl::StatusOr<HashKv> hash_kv(const ToolEnvironment& tool, const std::string& path, int64_t revision) {
  const auto file = open_database(tool, path);
  if (!file.ok()) return file.status();
  auto hash = hash_of(**file, revision);
  RETURN_IF_ERROR((*file)->confirm(hash.status()));
  return hash;
}

namespace {

// A snapshot from a server ends with the SHA-256 digest of the data before it. Without it, the size of a database file
// is a multiple of 512.
constexpr uint64_t kDigestBytes = 32;
constexpr uint64_t kSectorBytes = 512;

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

absl::Status check_digest(const ToolEnvironment& tool, const std::string& path, Digest digest) {
  auto file = tool.files.open(path, env::OpenMode::read);
  if (!file.ok()) return file.status();
  auto size = (*file)->size();
  if (!size.ok()) return size.status();
  if (*size % kSectorBytes == 0 && digest == Digest::optional) return absl::OkStatus();
  if (*size % kSectorBytes != kDigestBytes)
    return failed_precondition("snapshot missing hash but --skip-hash-check=false");
  std::string noted(kDigestBytes, '\0');
  auto n = (*file)->read_at(*size - kDigestBytes, noted.data(), noted.size());
  if (!n.ok()) return n.status();
  auto computed = digest_of(**file, *size - kDigestBytes);
  if (!computed.ok()) return computed.status();
  if (noted == *computed) return absl::OkStatus();
  return make_status(absl::StatusCode::kDataLoss,
                     fmt::format("expected sha256 {}, got {}", numbers(noted), numbers(*computed)));
}

absl::Status check_records(const ToolEnvironment& tool, backend::DatabaseFile& file) {
  if (const absl::Status other = file.corruption_in_other_state(); !other.ok())
    tool.note("warning: the last commit may be missing: {}\n", message(other));
  const absl::Status status = file.confirm(apply::check_database(file));
  return absl::IsFailedPrecondition(status) ? absl::OkStatus() : status;
}

absl::StatusOr<SnapshotStatus> snapshot_status(const ToolEnvironment& tool, const std::string& path) {
  auto database = open_database(tool, path);
  if (!database.ok()) return database.status();
  RETURN_IF_ERROR(check_digest(tool, path, Digest::optional));
  RETURN_IF_ERROR(check_records(tool, **database));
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

absl::StatusOr<bool> has_reached(backend::DatabaseFile& file, Revision revision) {
  ASSIGN_OR_RETURN(const int64_t compacted, compact_revision_of(file));
  if (std::max<int64_t>(compacted, 1) >= revision.value) return true;
  const std::string first(backend::RevisionKeyBytes(RevisionPair{revision.value, 0}).view());
  for (const auto cursor = file.cursor_near(Bucket::key, first);;) {
    ASSIGN_OR_RETURN(const bool has_record, cursor->next());
    if (!has_record || cursor->key() >= first) return has_record;
  }
}

absl::Status write_snapshot(const ToolEnvironment& tool, backend::Engine& engine, const std::string& path) {
  RETURN_IF_ERROR(write_bbolt_file(tool, engine, path));
  const auto file = tool.files.open(path, env::OpenMode::read_write);
  RETURN_IF_ERROR(file.status());
  const absl::StatusOr<uint64_t> size = (*file)->size();
  RETURN_IF_ERROR(size.status());
  const absl::StatusOr<std::string> digest = digest_of(**file, *size);
  RETURN_IF_ERROR(digest.status());
  RETURN_IF_ERROR((*file)->write_at(*size, *digest));
  return (*file)->sync();
}

}  // namespace holdfast::recovery
