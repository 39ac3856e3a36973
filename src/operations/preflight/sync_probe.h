// measure_syncs() measures the fsync latency of a disk, for `holdfast check` and `holdfastctl doctor`. It blocks.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "env/clock.h"
#include "env/file_system.h"

namespace holdfast::preflight {

// Appends to a temporary file and fsyncs it, as the WAL does: `count` times, or until `limit` has passed. Returns the
// times in ascending order, at least one. `path` must not exist.
absl::StatusOr<std::vector<env::Duration>> measure_syncs(env::FileSystem& files, const env::Clock& clock,
                                                         const std::string& path, size_t count, env::Duration limit);

}  // namespace holdfast::preflight
