// DatabaseFile reads the buckets of a database file in either format: etcd's bbolt (bbolt_reader.h) or Holdfast's LMDB
// (lmdb_file.h). It trusts nothing in the file and writes nothing, not even a lock file. import_database() copies the
// buckets into an engine.
//
// Errors: DataLoss for a damaged file, with the file's name and mostly the page; otherwise the file system's.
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

// Only one thread at a time may use a file and its cursors.
class DatabaseFile {
 public:
  // Iterates over one bucket in ascending order of keys. The file must outlive it.
  class Cursor {
   public:
    virtual ~Cursor() = default;
    // Moves to the next record. Returns false at the end. key() and value() are valid until the next call.
    virtual absl::StatusOr<bool> next() = 0;
    std::string_view key() const { return key_; }
    std::string_view value() const { return value_; }
    // Returns DataLoss with the position of the current record.
    virtual absl::Status damaged(std::string_view what) const = 0;

   protected:
    std::string_view key_, value_;
  };

  virtual ~DatabaseFile() = default;

  // The length of the used part of the file.
  virtual uint64_t bytes() const = 0;
  // Returns a cursor before the bucket's first key. A missing bucket counts as empty.
  virtual std::unique_ptr<Cursor> cursor(Bucket bucket) = 0;
  // Returns Aborted if a running member may have overwritten pages since the file was opened. Otherwise returns
  // `outcome`, the result of reading. Call it after the last read of a file that may be in use.
  absl::Status confirm(const absl::Status& outcome);

  // Stops at the first error of `visit`, and returns it.
  absl::Status for_each(Bucket bucket, absl::FunctionRef<absl::Status(const Cursor&)> visit);
  // Finds one key by scanning the bucket from its beginning. Meant for small buckets.
  absl::StatusOr<std::optional<std::string>> get(Bucket bucket, std::string_view key);
  // Reads all records once. Returns the first error that a cursor finds, or DataLoss if `is_valid` rejects a record.
  absl::Status check(absl::FunctionRef<bool(Bucket, std::string_view key, std::string_view value)> is_valid);

 protected:
  explicit DatabaseFile(std::string path) : path_(std::move(path)) {}
  virtual absl::StatusOr<bool> is_intact() = 0;

  const std::string path_;  // for messages
};

enum class FileFormat : uint8_t { missing, empty, bbolt, lmdb, unknown };
// Recognises the format by the magic number of either meta page.
absl::StatusOr<FileFormat> format_of(env::FileSystem& files, const std::string& path);

absl::StatusOr<std::unique_ptr<DatabaseFile>> open_database_file(env::FileSystem& files, const std::string& path);

// Copies all buckets into `engine`, which must be empty, in commits of `commit_bytes`. Calls `after_commit` after each,
// and stops if that returns an error. Other errors come from the file or the engine.
absl::Status import_database(DatabaseFile& file, Engine& engine,
                             absl::FunctionRef<absl::Status()> after_commit = absl::OkStatus,
                             size_t commit_bytes = Thresholds().import_commit_bytes);

}  // namespace holdfast::backend
