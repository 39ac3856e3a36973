// The table in this file says since which release etcd has had each rule of apply that has changed since 3.5.0
// (docs/behaviour/versions.md, docs/decisions/0091). Members diverge unless they apply the same rules. So apply follows
// the oldest release in the cluster, and server::MixedClusterCheck refuses the requests on which releases disagree.
//
// A command or field that etcd adds needs a rule here too; test/api/etcd_rules_test.cc notices new fields.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "api/command.h"

namespace holdfast::api {

// The release 3.minor.patch of etcd.
struct alignas(4) Release {
  uint16_t minor = 0;
  uint16_t patch = 0;
  auto operator<=>(const Release&) const = default;
  std::string to_string() const;
};
inline constexpr Release kOwnRelease{7, 4};
inline constexpr uint16_t kOldestMinor = 5;  // of the releases that can be members
// Returns nothing for a text that is no version. Versions after kOwnRelease count as that one.
std::optional<Release> parse_release(std::string_view text);

enum class Rule : uint8_t {
  all_members_check_txn_ranges,      // VD-37
  nested_puts_have_a_cost,           // VD-38
  nested_txns_need_permissions,      // VD-39
  txn_put_options_need_permissions,  // VD-40
  root_always_revokes,               // VD-41
  roles_and_users_are_validated,     // VD-42
  permissions_hold_during_alarms,    // VD-43
  all_alarms_hold,                   // VD-44
  update_keeps_learner,              // VD-45
  several_learners,                  // VD-46
  all_lease_ids_are_loaded,          // VD-49
  downgrade_version_test,            // VER-10
  count
};

bool older_release_has(Release release, Rule rule);
inline bool has(Release release, Rule rule) { return release == kOwnRelease || older_release_has(release, rule); }
bool has(Release release, Command command);

// Returns false if a later patch release of the same series applies entries differently.
bool is_safe_in_mixed_clusters(Release release);
// Returns the oldest release of each series that is safe in mixed clusters: "3.5.36, 3.6.14 or 3.7.1".
std::string safe_releases();

}  // namespace holdfast::api
