// check_database() verifies that a member can load a database file, such as a received snapshot or etcd's database.
#pragma once

#include "absl/status/status.h"
#include "backend/database_file.h"

namespace holdfast::apply {

// Reads the whole file and parses each record, so it may block for minutes. Returns DataLoss for a corrupt page or
// record, FailedPrecondition if the cluster's version is newer than this server's, or the file system's error.
// If `imported_bytes` isn't null, it gets an estimate of the database's size in Holdfast's format.
absl::Status check_database(backend::DatabaseFile& database, uint64_t* imported_bytes = nullptr);

}  // namespace holdfast::apply
