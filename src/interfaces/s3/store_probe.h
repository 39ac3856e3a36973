// probe_store() tries each operation that the backup needs, for `holdfast check`.
#pragma once

#include "backup/object_store.h"

namespace holdfast::s3 {

inline constexpr std::string_view kProbeDirectory = "check/";

// Writes a small object and one of several parts in that directory, lists them, reads them back, and deletes them. The
// error names the operation. Blocks.
absl::Status probe_store(backup::ObjectStore& store, env::RandomSource& random);

}  // namespace holdfast::s3
