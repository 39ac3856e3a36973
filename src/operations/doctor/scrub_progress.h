// follow_scrub() polls a member until its scrub is complete, and it has repaired what it found.
#pragma once

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "env/dialog.h"
#include "monitor.pb.h"

namespace holdfast::doctor {

struct StartedScrub {
  std::string endpoint;
  holdfastpb::ScrubResponse earlier;  // the member's state when the command began; repairs since then count
  holdfastpb::ScrubResponse first;    // its response to the request that has started the scrub
  env::Duration repair_timeout;
};

// Returns the line to print. Errors: DataLoss if corruption remains, Aborted after a restart, and those of `poll`.
absl::StatusOr<std::string> follow_scrub(const env::Clock& clock, env::Dialog& dialog, const StartedScrub& scrub,
                                         absl::FunctionRef<absl::StatusOr<holdfastpb::ScrubResponse>()> poll);

}  // namespace holdfast::doctor
