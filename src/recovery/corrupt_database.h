// open_corrupt_database() salvages the readable records of a Holdfast database that fails verification. It replaces
// corrupt values with copies from other members' databases (donors), and drops other corrupt records if the options
// allow that. Blocks on the disk.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "env/file_system.h"

namespace holdfast::recovery {

struct CorruptionOptions {
  std::vector<std::string> donors;  // paths of the other members' databases, in either format
  bool drops_corrupt_data = false;
  bool disables_auth = false;  // if nobody could log in as root otherwise
};

// The records that were replaced or dropped while reading a corrupt database.
struct CorruptionHandling {
  std::set<std::string> borrowed;  // keys of Bucket::key
  std::set<std::string> dropped;   // a description of each loss
};

// `handling` must outlive the result. Errors, also of its cursors: DataLoss for corruption that it can't or may not
// handle.
absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_corrupt_database(env::FileSystem& files,
                                                                             const std::string& path,
                                                                             const CorruptionOptions& options,
                                                                             CorruptionHandling& handling);

}  // namespace holdfast::recovery
