// These functions read an LMDB file without LMDB, which trusts its pages and needs to write a lock file.
#pragma once

#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "env/file_system.h"

namespace holdfast::backend {

// Opens the last committed state of a Holdfast database. An empty file is an empty database. If a member runs on the
// file, it keeps that state's pages until the result is destroyed (page_pin.h); DatabaseFile::confirm() says whether it
// did. FailedPrecondition for another program's file.
absl::StatusOr<std::unique_ptr<DatabaseFile>> open_lmdb_file(env::FileSystem& files, const std::string& path);

// Checks a file for missing pages before LMDB opens it, because reading one would crash the process. Returns OK if the
// file is empty, or if it contains all pages that its newest state uses. Returns FailedPrecondition if it isn't an LMDB
// file, DataLoss if it is truncated or damaged. The pages are read only if the file is shorter than LMDB's page count.
// That alone is no damage: LMDB never writes pages that were allocated and freed within one transaction.
absl::Status check_lmdb_file(env::File& file, const std::string& path);

}  // namespace holdfast::backend
