// BackendMaintenance scrubs (verifies) and defragments a backend's database, in small steps between commits. It
// defragments on request, when most of the file is free, or when the file lacks checksums (docs/decisions/0096, 0097).
// Only the committer may use it. Private to backend/.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "backend/backend.h"
#include "backend/engine.h"

namespace holdfast::backend {

class BackendMaintenance {
 public:
  // `publish_sizes` is called when the file has changed.
  BackendMaintenance(Engine& engine, const BackendOptions& options, const BackendEnvironment& environment,
                     std::function<void()> publish_sizes);

  // Requests that arrive during a defragmentation share the next one, because this one may have copied what they want
  // to get rid of.
  void defragment(std::function<void(absl::Status)> done);
  // Does the next piece of work. Returns when the next one is due; nothing if there is none.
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
  void scrub(env::Instant now);
  void forget_repaired_records();

  Engine& engine_;
  const BackendOptions options_;
  const BackendEnvironment environment_;
  const std::function<void()> publish_sizes_;
  env::Histogram& defragment_seconds_;
  env::Gauge& defragment_inflight_;
  env::Counter& scrubs_;

  bool stopped_ = false;
  std::optional<Holes> defragmenting_;
  env::Instant defragmentation_began_;
  std::vector<std::function<void(absl::Status)>> waiting_, waiting_for_next_;
  env::Instant next_attempt_;                // of a defragmentation that nobody has requested
  std::optional<env::Instant> spare_since_;  // most of the file is free
  uint64_t available_bytes_ = UINT64_MAX;    // free disk space at the last check
  env::Instant shrunk_at_;
  env::Instant next_tick_, next_scrub_;
  std::optional<env::Instant> scrub_began_;
};

}  // namespace holdfast::backend
