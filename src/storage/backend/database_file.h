// DatabaseFile reads the buckets of a database file in either format: etcd's bbolt (bbolt_reader.h) or Holdfast's LMDB
// (lmdb_file.h). It trusts nothing in the file and writes nothing, not even a lock file. import_database() copies the
// buckets into an engine.
//
// Errors: DataLoss for a corrupt file, with the file's name and usually the page; otherwise the file system's.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "base/thresholds.h"
#include "env/file_system.h"

namespace holdfast::backend {

// RecordsDigest computes a checksum of all records of a database, which doesn't depend on the file format. Add the
// records in the order of kBucketsByName and of their keys. Snapshots store the value, so the algorithm must not change.
struct RecordsDigest {
  uint64_t value = 1;

  void add(Bucket bucket, std::string_view key, std::string_view record);
  bool operator==(const RecordsDigest&) const = default;
};

// Only one thread at a time may use a file and its cursors.
class DatabaseFile {
 public:
  using Cursor = RecordCursor;  // the file must outlive it

  virtual ~DatabaseFile() = default;

  // The length of the used part of the file.
  virtual uint64_t bytes() const = 0;
  // Returns a cursor before the bucket's first key. A missing bucket counts as empty.
  virtual std::unique_ptr<Cursor> cursor(Bucket bucket) = 0;
  // Returns a cursor that may skip records before `key`, without reading them. `key` must outlive it.
  virtual std::unique_ptr<Cursor> cursor_near(Bucket bucket, const std::string& key) { return cursor(bucket); }
  // Frees disk space during an import by destroying the pages that `cursor` has finished reading (hole punching). The
  // most recently finished page is kept. `cursor` must come from cursor_near(). Only for bbolt files.
  virtual absl::Status punch_passed_pages(Cursor& cursor) { return absl::OkStatus(); }
  // Verifies what cursors don't read: the buckets that etcd doesn't have, and that each page has exactly one use.
  virtual absl::Status check_pages() { return absl::OkStatus(); }
  // Returns an error if one of the file's two meta pages is unusable. The last commit may then be missing.
  virtual absl::Status corruption_in_other_state() const { return absl::OkStatus(); }
  // Returns Aborted if a running member may have overwritten pages since the file was opened. Otherwise returns
  // `outcome`, the result of reading. Call it after the last read of a file that may be in use.
  absl::Status confirm(const absl::Status& outcome);

  // Stops at the first error of `visit`, and returns it.
  absl::Status for_each(Bucket bucket, absl::FunctionRef<absl::Status(const Cursor&)> visit);
  // Finds one key by scanning the bucket from its beginning. Meant for small buckets.
  absl::StatusOr<std::optional<std::string>> get(Bucket bucket, std::string_view key);
  // Reads all records once. Returns the first error that a cursor finds, or DataLoss if `is_valid` rejects a record
  // or the records don't match digest().
  absl::Status check(absl::FunctionRef<bool(Bucket, std::string_view key, std::string_view value)> is_valid);
  // Like check(), but accepts any record. Returns the digest.
  absl::StatusOr<RecordsDigest> verify();

  // The digest that the records must have: the one stored in the file, or else the result of the first check().
  std::optional<RecordsDigest> digest() const { return digest_; }
  void set_digest(std::optional<RecordsDigest> digest) { digest_ = digest; }

 protected:
  explicit DatabaseFile(std::string path) : path_(std::move(path)) {}
  // For confirm(): false if a running member may have overwritten pages since the file was opened.
  virtual absl::StatusOr<bool> is_intact() = 0;

  const std::string path_;  // for messages

 private:
  std::optional<RecordsDigest> digest_;
};

enum class FileFormat : uint8_t { missing, empty, bbolt, lmdb, unknown };
// Recognises the format by the magic number of either meta page.
absl::StatusOr<FileFormat> format_of(env::FileSystem& files, const std::string& path);

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_database_file(env::FileSystem& files, const std::string& path);

// Copies all buckets into `engine`, in commits of `commit_bytes`. Calls `after_commit` after each, and stops if that
// returns an error. Other errors come from the file or the engine. The engine must be empty, or hold a part of the same
// import, which is then continued.
//
// Finally reads the engine's records back, and returns a corruption error unless they match file.digest(). A file
// without a digest is read once more beforehand to compute it, unless the import is being continued.
//
// With Source::consumed, the space of imported records is returned to the file system. The engine's commits must then
// be durable, because those records are destroyed in `file`. Afterwards, `file` can only be used to resume this import.
enum class Source : uint8_t { kept, consumed };
absl::Status import_database(DatabaseFile& file, Engine& engine,
                             absl::FunctionRef<absl::Status()> after_commit = absl::OkStatus,
                             size_t commit_bytes = Thresholds().import_commit_bytes, Source source = Source::kept);

// Estimates the disk space of a record in Holdfast's format.
uint64_t imported_bytes(std::string_view key, std::string_view value);

}  // namespace holdfast::backend
