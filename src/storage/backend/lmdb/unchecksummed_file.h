// These functions read and import the LMDB file of a development version before Holdfast 0.1.0, which has no checksums
// and no summary (docs/decisions/0140). No other code knows that format. Private to backend/.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "backend/database_file.h"

namespace holdfast::backend {

// True if the file's newest state has this format and the other state has no trace of the current one, so that a corrupt
// file with checksums is never taken for an old one.
absl::StatusOr<bool> is_unchecksummed(env::File& file);
// Returns null unless is_unchecksummed().
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_unchecksummed_file(env::FileSystem& files, const std::string& path);

// Copies the records into the empty `engine`, and reads them back. The index snapshot is left out; the store rebuilds it.
absl::Status import_unchecksummed_file(DatabaseFile& file, Engine& engine);

}  // namespace holdfast::backend
