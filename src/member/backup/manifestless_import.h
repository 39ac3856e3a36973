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
  UserKeys keys = {};  // of all histories; the first also encrypts the repository
  env::SecretRandom& random;
  int64_t now = 0;  // Unix nanoseconds
  // If set, it gets the error of each object that is corrupt, is missing or has another key, and the import continues.
  std::function<void(const absl::Status&)> on_unreadable = {};
  ShowProgress progress = [](const std::string&) { return absl::OkStatus(); };
};

struct Imported {
  std::vector<Timeline> timelines;
  // The old directories that have objects which the repository lacks. Empty without `on_unreadable`.
  std::vector<std::string> incomplete;
};

// The target's manifest lists the timelines only once they are all written. After an error, another call continues the
// import. After success it changes nothing, and only compares the manifest with the source's listing. NotFound if the
// source has no such backup, FailedPrecondition if the target has a repository that lacks some of it.
absl::StatusOr<Imported> import_manifestless(const BackupImport& import);

}  // namespace holdfast::backup
