// These functions read and import the LMDB file of a development version before Holdfast 0.1.0, which has no checksums
// and no summary (docs/decisions/0140). No other code knows that format. Private to backend/.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "backend/database_file.h"

namespace holdfast::backend {

// Call it for a file that lmdb::find_state() has refused with FailedPrecondition. Returns null unless both meta pages
// show that it has this format, so that a corrupt file with checksums is never taken for one.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_unchecksummed_file(env::FileSystem& files, const std::string& path);

// Reads all records, and returns an estimate of their disk space in the current format.
absl::StatusOr<uint64_t> check_unchecksummed_file(DatabaseFile& file);

// Copies the records into the empty `engine`, and reads them back. The index snapshot is left out; the store rebuilds it.
absl::Status import_unchecksummed_file(DatabaseFile& file, Engine& engine);

}  // namespace holdfast::backend
