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
  // Skip corrupt records that no donor can replace, instead of failing. Never applies to Bucket::meta.
  bool drops_corrupt_data = false;
  // With drops_corrupt_data: if the root user or the record that says whether auth is enabled is lost, turn auth off
  // instead of failing.
  bool disables_auth = false;
};

// The records that were replaced or dropped while reading a corrupt database.
struct CorruptionHandling {
  std::set<std::string> borrowed;  // the keys in Bucket::key whose values were taken from a donor
  std::set<std::string> dropped;   // a description of each loss
};

// Returns a reader whose cursors replace or skip corrupt records as they reach them, and list them in `handling`, which
// must outlive the reader. The file isn't changed. This function and the cursors return DataLoss for corruption that
// can be neither repaired from a donor nor dropped.
absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_corrupt_database(env::FileSystem& files,
                                                                             const std::string& path,
                                                                             const CorruptionOptions& options,
                                                                             CorruptionHandling& handling);

}  // namespace holdfast::recovery
