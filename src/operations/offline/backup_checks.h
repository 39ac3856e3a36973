// These functions check that a continuous backup can be restored, and print what they find. `timeline` is the name
// that the operator has chosen, or empty.
#pragma once

#include <string>

#include "offline/readable_backup.h"
#include "recovery/tool_environment.h"

namespace holdfast::offline {

// Returns the chosen timeline, or all. Fails if that leaves none.
absl::StatusOr<backup::Catalog> select_timelines(backup::Catalog catalog, const std::string& timeline);

// Reads all objects. Faults in a timeline that has ended are only warnings, unless it is the chosen one. A trial also
// restores from the two newest snapshots, and compares the results.
enum class Trial : uint8_t { no, yes };
absl::Status verify_backup(const recovery::ToolEnvironment& tool, ReadableBackup& source, const std::string& timeline,
                           Trial trial);

// A member's response to HashKV for its current revision.
struct LiveHash {
  ClusterId cluster;
  Revision revision;
  int64_t compact_revision = 0;
  uint32_t hash = 0;
};
// Waits up to two minutes for the backup to reach that revision, restores it, and compares the hashes.
absl::Status compare_with_cluster(env::Dialog& dialog, ReadableBackup& source, const std::string& timeline,
                                  const LiveHash& live);

}  // namespace holdfast::offline
