// import_manifestless() copies a backup without a manifest into a repository, with all its restore points
// (docs/decisions/0140). It blocks on both stores.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "backup/restore.h"

namespace holdfast::backup {

struct BackupImport {
  ObjectStore& source;  // is only read
  ObjectStore& target;
  bool is_in_place = false;  // the two have one URL
  UserKeys keys = {};        // of all histories; the first also encrypts the repository
  env::SecretRandom& random;
  int64_t now = 0;  // Unix nanoseconds
  // If set, it gets the error of each object that is corrupt, is missing or has another key, and the import continues.
  std::function<void(const absl::Status&)> on_unreadable = {};
  ShowProgress progress = [](const std::string&) { return absl::OkStatus(); };
};

// Returns the imported timelines, which the target's manifest lists only once they are complete. After an error, another
// call continues the import, and after success it changes nothing. NotFound if the source has no such backup,
// FailedPrecondition if the target has another repository.
absl::StatusOr<std::vector<Timeline>> import_manifestless(const BackupImport& import);

}  // namespace holdfast::backup
