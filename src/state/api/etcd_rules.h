// etcd releases since 3.5.0 differ in how they apply some Raft entries. Each Rule names one such change of behaviour,
// and has() tells whether a release includes it (the VD-nn rows of docs/behaviour/versions.md; docs/decisions/0091).
// Members diverge unless they apply entries identically. So Holdfast matches the oldest release in the cluster, and
// server::MixedClusterCheck refuses the requests on which releases disagree.
//
// A command or field that etcd adds needs a rule here too; test/state/api/etcd_rules_test.cc notices new fields.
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
// The etcd release whose rules for applying entries Holdfast implements. Don't raise it with membership::kEtcdVersion
// unless a rule changes: a peer below it counts as an older etcd, and Holdfast 0.1.0 reports 3.7.4.
inline constexpr Release kOwnRelease{7, 4};
inline constexpr uint16_t kOldestMinor = 5;  // etcd 3.5 is the oldest that can be in a cluster with Holdfast
// Parses a version such as "3.6.4". Returns nothing if it is malformed or below 3.0, and kOwnRelease if it is newer
// than kOwnRelease.
std::optional<Release> parse_release(std::string_view text);

enum class Rule : uint8_t {
  all_members_check_txn_ranges,      // every member validates the ranges in a writing txn (VD-37)
  nested_puts_have_a_cost,           // puts in nested txns count towards the backend quota (VD-38)
  nested_txns_need_permissions,      // permissions are checked inside nested txns (VD-39)
  txn_put_options_need_permissions,  // prev_kv and lease of a put in a txn need permissions (VD-40)
  root_always_revokes,               // root may revoke a lease even with an old auth revision (VD-41)
  roles_and_users_are_validated,     // for example, a permission with an invalid range is refused (VD-42)
  permissions_hold_during_alarms,    // permissions are still checked while an alarm is active (VD-43)
  all_alarms_hold,                   // NOSPACE and CORRUPT are both enforced, not only the latest (VD-44)
  update_keeps_learner,              // MemberUpdate preserves the learner flag (VD-45)
  several_learners,                  // --max-learners applies, instead of a limit of one (VD-46)
  all_lease_ids_are_loaded,          // leases with negative ids are loaded at startup (VD-49)
  downgrade_version_test,            // a DowngradeVersionTest entry is accepted and ignored (VER-10)
  count
};

// The table look-up behind has(). Call has() instead.
bool older_release_has(Release release, Rule rule);
// True if `release` behaves as `rule` describes.
inline bool has(Release release, Rule rule) { return release == kOwnRelease || older_release_has(release, rule); }
// True if `release` can apply entries with this command.
bool has(Release release, Command command);

// Returns false if a later patch release of the same series applies entries differently.
bool is_safe_in_mixed_clusters(Release release);
// Returns the oldest release of each series that is safe in mixed clusters: "3.5.36, 3.6.14 or 3.7.1".
std::string safe_releases();

}  // namespace holdfast::api
