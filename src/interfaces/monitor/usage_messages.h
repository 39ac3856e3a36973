// build_usage_response() reports the keys and bytes under each prefix, for a member and for `holdfastutl du`. Any
// thread.
#pragma once

#include "limits/prefix_rules.h"
#include "monitor.pb.h"
#include "mvcc/usage.h"

namespace holdfast::monitor {

inline constexpr uint32_t kUsageRowsMax = 1000;

// Reports the usage below request.prefix(), in at most kUsageRowsMax rows. A row includes its quota if `rules` has one.
// Fails only if `stop` cancels the scan of `index`, and then returns the error of `stop`.
absl::StatusOr<holdfastpb::UsageResponse> build_usage_response(const mvcc::KeyIndex& index,
                                                               const limits::PrefixRules& rules,
                                                               const holdfastpb::UsageRequest& request,
                                                               limits::StopToken& stop);

}  // namespace holdfast::monitor
