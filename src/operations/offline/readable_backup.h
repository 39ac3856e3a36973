// ReadableBackup gives a tool read access to a continuous backup. Calls block.
#pragma once

#include <string>

#include "absl/functional/function_ref.h"
#include "backup/restore.h"

namespace holdfast::offline {

class ReadableBackup {
 public:
  virtual ~ReadableBackup() = default;

  // Reads the manifest again, and lists all timelines. The other methods need an earlier call of this one.
  virtual absl::StatusOr<backup::Catalog> read_catalog() = 0;
  virtual const backup::Manifest& manifest() const = 0;
  virtual backup::BackupReader reader() = 0;
  // Calls `work` with a new directory in `parent`, and deletes that directory afterwards.
  virtual absl::Status in_workspace(const std::string& parent,
                                    absl::FunctionRef<absl::Status(const backup::RestoreWorkspace&)> work) = 0;
  // Restores into temporary files, which are gone once the result is.
  virtual absl::StatusOr<backup::Restored> restore_temporarily(const backup::StoredTimeline& stored,
                                                               const backup::RestoreTarget& to,
                                                               const backup::ReplayOptions& options) = 0;
};

}  // namespace holdfast::offline
