#include "limits/stop_token.h"

namespace holdfast::limits {
namespace {

constexpr char kHeldBack[] = "the read is held back until the client has read more";

}  // namespace

absl::Status StopToken::status() const {
  if (reason_ == StopReason::gone) return absl::CancelledError();
  return absl::AbortedError(reason_ == StopReason::held_back ? kHeldBack : "the read was stopped");
}

bool is_held_back(const absl::Status& status) { return absl::IsAborted(status) && status.message() == kHeldBack; }

}  // namespace holdfast::limits
