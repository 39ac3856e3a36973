#include "monitor/usage_messages.h"

#include <algorithm>

#include "base/errors.h"

namespace holdfast::monitor {

absl::StatusOr<holdfastpb::UsageResponse> build_usage_response(const mvcc::KeyIndex& index,
                                                               const limits::PrefixRules& rules,
                                                               const holdfastpb::UsageRequest& request,
                                                               limits::StopToken& stop) {
  const absl::StatusOr<mvcc::UsageReport> report =
      mvcc::report_usage(index,
                         {request.prefix(), std::max(request.depth(), 1u), std::min(request.rows(), kUsageRowsMax),
                          std::min(request.revised_keys(), kUsageRowsMax)},
                         stop);
  RETURN_IF_ERROR(report.status());
  // Users often omit the trailing slash.
  if (const std::string key_prefix = request.prefix() + '/'; !request.prefix().ends_with('/') &&
                                                             report->rows.size() == 1 && report->other_rows == 0 &&
                                                             report->rows[0].name == key_prefix) {
    holdfastpb::UsageRequest inside = request;
    inside.set_prefix(key_prefix);
    return build_usage_response(index, rules, inside, stop);
  }
  const auto fill = [&](const mvcc::NamedUsage& from, holdfastpb::UsageRow& to) {
    to.set_name(from.name);
    to.set_keys(from.usage.keys);
    to.set_revisions(from.usage.revisions);
    to.set_live_bytes(from.usage.live_bytes);
    to.set_history_bytes(from.usage.bytes - from.usage.live_bytes);
    const limits::PrefixRule* rule = rules.find(from.name);
    if (rule == nullptr || rule->limit_bytes == limits::PrefixRule::kNoLimit) return;
    to.set_is_limited(true);
    to.set_limit_bytes(rule->limit_bytes);
    to.set_only_warns(rule->only_warns);
  };
  holdfastpb::UsageResponse response;
  fill({request.prefix(), report->total}, *response.mutable_total());
  for (const mvcc::NamedUsage& row : report->rows) fill(row, *response.add_rows());
  for (const mvcc::NamedUsage& key : report->most_revised) fill(key, *response.add_most_revised());
  response.set_other_rows(report->other_rows);
  return response;
}

}  // namespace holdfast::monitor
