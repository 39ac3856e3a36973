// open_lmdb_file() reads an LMDB file with Holdfast's own parser. The LMDB library is unsuitable for inspecting a file,
// because it doesn't validate pages and needs to write a lock file.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "env/file_system.h"

namespace holdfast::backend {

// Opens the last committed state of a Holdfast database. An empty file is an empty database. If a running member has
// the file open, the member tries not to overwrite that state until the DatabaseFile is destroyed (page_pin.h). Call
// DatabaseFile::confirm() after the last read to learn whether the reads were valid. Returns FailedPrecondition for
// another program's file.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_lmdb_file(env::FileSystem& files, const std::string& path);
// True if the file has the format without checksums, which open_lmdb_engine() converts and the functions below refuse.
absl::StatusOr<bool> lacks_checksums(env::FileSystem& files, const std::string& path);
// Like open_lmdb_file(), but only the file's summary must be intact. Its cursors can continue after an error.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_corrupt_lmdb_file(env::FileSystem& files, const std::string& path);
// Like open_corrupt_lmdb_file(), but if both meta pages are lost, it searches the whole file for the newest summary. No
// member may be writing the file.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_donor_lmdb_file(env::FileSystem& files, const std::string& path);

// A record of Bucket::key that fails its checksum.
struct CorruptValue {
  // True if `candidate` has the stored checksum, and `value` differs from it only in zeroed bytes and one other. The
  // checksum alone proves too little: it is the same for all values that end with their own CRC-32C.
  bool is_original(std::string_view candidate) const;

  std::string key, value;
  uint32_t checksum = 0;
  std::string compressed = {};  // as it is stored; empty if the value is not compressed
};
// Returns the corrupt records whose pages are readable, up to 256 MiB. Reads the whole file.
std::vector<CorruptValue> find_corrupt_values(env::FileSystem& files, const std::string& path);

// Visits the readable records in the gap until `visit` returns false.
void scan_readable(DatabaseFile& file, const Gap& gap, Visitor visit);
void scan_readable(RecordCursor& cursor, const Gap& gap, Visitor visit);

}  // namespace holdfast::backend
