#include "api/etcd_rules.h"

#include <algorithm>
#include <array>

#include "fmt/format.h"
#include "membership/version.h"

namespace holdfast::api {

namespace {

constexpr uint16_t kNever = UINT16_MAX;

struct RuleRow {
  Rule rule;
  std::array<uint16_t, 3> first_patch;  // of 3.5, 3.6 and 3.7
};
constexpr RuleRow kRules[] = {
    {Rule::all_members_check_txn_ranges, {kNever, kNever, 0}},
    {Rule::nested_puts_have_a_cost, {33, 14, 1}},
    {Rule::nested_txns_need_permissions, {28, 9, 0}},
    {Rule::txn_put_options_need_permissions, {30, 11, 0}},
    {Rule::root_always_revokes, {10, 0, 0}},
    {Rule::roles_and_users_are_validated, {8, 0, 0}},
    {Rule::permissions_hold_during_alarms, {36, 0, 0}},
    {Rule::all_alarms_hold, {kNever, 0, 0}},
    {Rule::update_keeps_learner, {31, 12, 0}},
    {Rule::several_learners, {kNever, 0, 0}},
    {Rule::all_lease_ids_are_loaded, {3, 0, 0}},
    {Rule::downgrade_version_test, {kNever, 0, 0}},
};
static_assert(std::size(kRules) == static_cast<size_t>(Rule::count));
static_assert(std::ranges::is_sorted(kRules, {}, &RuleRow::rule));

Release first_safe_release(uint16_t minor) {
  Release first{minor, 0};
  for (const RuleRow& row : kRules)
    if (const uint16_t patch = row.first_patch.at(minor - kOldestMinor); patch != kNever)
      first.patch = std::max(first.patch, patch);
  return first;
}

}  // namespace

std::string Release::to_string() const { return fmt::format("3.{}.{}", minor, patch); }

std::optional<Release> parse_release(std::string_view text) {
  const auto version = membership::parse_version(text);
  if (!version || version->major < 3) return std::nullopt;
  if (version->major > 3 || version->minor > kOwnRelease.minor) return kOwnRelease;
  const auto patch = static_cast<uint16_t>(std::min<int64_t>(version->patch, kNever - 1));
  return std::min(kOwnRelease, Release{static_cast<uint16_t>(version->minor), patch});
}

bool older_release_has(Release release, Rule rule) {
  return release.minor >= kOldestMinor &&
         release.patch >= kRules[static_cast<size_t>(rule)].first_patch.at(release.minor - kOldestMinor);
}

bool has(Release release, Command command) {
  return command != Command::downgrade_version_test || has(release, Rule::downgrade_version_test);
}

bool is_safe_in_mixed_clusters(Release release) {
  return release.minor >= kOldestMinor && release >= first_safe_release(release.minor);
}

std::string safe_releases() {
  return fmt::format("{}, {} or {}", first_safe_release(5).to_string(), first_safe_release(6).to_string(),
                     first_safe_release(7).to_string());
}

}  // namespace holdfast::api
