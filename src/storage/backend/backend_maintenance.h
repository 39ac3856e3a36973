// BackendMaintenance defragments a backend's database, in small steps between commits. It does so on request, when at
// least half of the file has been free for some time, or when the disk is nearly full and releasing the free pages
// would help (docs/decisions/0097). Automatic defragmentation needs BackendOptions::maintains_itself.
//
// Only the committer (the executor that writes to the database) may use it. Private to backend/.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "backend/backend.h"
#include "backend/engine.h"

namespace holdfast::backend {

class BackendMaintenance {
 public:
  // `publish_sizes` is called after a defragmentation, to refresh the database sizes that the backend reports.
  BackendMaintenance(Engine& engine, const BackendOptions& options, const BackendEnvironment& environment,
                     std::function<void()> publish_sizes);

  // Requests a defragmentation, which step() carries out; `done` receives the outcome. Requests that arrive while one
  // is running share a second run, because the first may already have copied records that were deleted since.
  void defragment(std::function<void(absl::Status)> done);
  // Does the next piece of work. Returns the delay until step() should be called again, or nullopt if no work is left.
  std::optional<env::Duration> step();
  // Stops all work permanently. A running defragmentation completes with `outcome`.
  void stop(const absl::Status& outcome);

 private:
  // Hole punching is the last resort, because a commit on a full disk can't reuse punched pages.
  enum class Holes : uint8_t { forbidden, allowed, being_punched, punched };
  void begin_defragmentation(Holes holes);
  void continue_defragmentation();
  void end_defragmentation(const absl::Status& outcome);
  void defragment_if_due(env::Instant now);
  void forget_repaired_records();

  Engine& engine_;
  const BackendOptions options_;
  const BackendEnvironment environment_;
  const std::function<void()> publish_sizes_;
  env::Histogram& defragment_seconds_;
  env::Gauge& defragment_inflight_;

  bool stopped_ = false;
  std::optional<Holes> defragmenting_;
  env::Instant defragmentation_began_;
  std::vector<std::function<void(absl::Status)>> waiting_, waiting_for_next_;
  env::Instant next_attempt_;                // of a defragmentation that nobody has requested
  std::optional<env::Instant> spare_since_;  // most of the file is free
  uint64_t available_bytes_ = UINT64_MAX;    // free disk space at the last check
  env::Instant shrunk_at_;
  env::Instant next_tick_;
  std::string last_rechecked_;  // by forget_repaired_records()
};

}  // namespace holdfast::backend
