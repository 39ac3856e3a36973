// These functions mark startup errors that a service manager shouldn't retry (docs/decisions/0125).
#pragma once

#include "absl/status/status.h"
#include "absl/strings/cord.h"

namespace holdfast {

inline constexpr char kPermanentPayload[] = "holdfast/permanent";

// Marks an error that needs an operator. Don't mark one that a late address, peer, volume or certificate can cause.
// Returns an OK status unchanged.
inline absl::Status make_permanent(absl::Status status) {
  status.SetPayload(kPermanentPayload, absl::Cord());
  return status;
}

inline bool is_permanent(const absl::Status& status) { return status.GetPayload(kPermanentPayload).has_value(); }

}  // namespace holdfast
