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
  std::string rebuilt = {};  // if set, this result of rebuild_database() is read instead of the corrupt file
};

// The records that were dropped while reading a corrupt database.
struct CorruptionHandling {
  std::set<std::string> dropped;  // a description of each loss
};

// Rebuilds the corrupt database `path` as the new file `target`, as a member does (docs/decisions/0116). The result has
// exactly the original's records, but those that the index snapshot lists may still have corrupt values. Returns
// DataLoss if the donors can't fill the other gaps.
absl::Status rebuild_database(env::FileSystem& files, const std::string& path, const std::vector<std::string>& donors,
                              const std::string& target);

// Returns a reader whose cursors replace or skip corrupt records as they reach them, and list the losses in `handling`, which
// must outlive the reader. The file isn't changed. This function and the cursors return DataLoss for corruption that
// can be neither repaired from a donor nor dropped.
absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_corrupt_database(env::FileSystem& files,
                                                                             const std::string& path,
                                                                             const CorruptionOptions& options,
                                                                             CorruptionHandling& handling);

}  // namespace holdfast::recovery
