#include "server/mixed_cluster.h"

#include <algorithm>
#include <utility>

#include "api/checks.h"
#include "api/go_protobuf.h"
#include "api/quota.h"
#include "apply/commands.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "rpc.pb.h"

namespace holdfast::server {

namespace pb = etcdserverpb;
using api::Command;
using api::parse_as;
using api::Rule;

namespace {

bool changes_auth(Command command) {
  using enum Command;
  constexpr Command kChanges[] = {auth_enable,
                                  auth_disable,
                                  auth_user_add,
                                  auth_user_delete,
                                  auth_user_change_password,
                                  auth_user_grant_role,
                                  auth_user_revoke_role,
                                  auth_role_add,
                                  auth_role_delete,
                                  auth_role_grant_permission,
                                  auth_role_revoke_permission};
  return std::ranges::find(kChanges, command) != std::end(kChanges);
}

// Builds with Go before 1.19 sort seven or more permissions differently, if some have the same key.
bool is_sorted_differently(const auth::Role& role, const std::string& new_key) {
  constexpr size_t kStableSortMax = 6;
  const auto& all = role.permissions;
  return all.size() >= kStableSortMax && (std::ranges::find(all, new_key, &auth::Permission::key) != all.end() ||
                                          std::ranges::adjacent_find(all, {}, &auth::Permission::key) != all.end());
}

}  // namespace

MixedClusterCheck::Verdict MixedClusterCheck::check(const auth::Caller& caller, Command command,
                                                    std::string_view request) const {
  if (!api::has(parts_.releases.oldest(), command)) return {refusal(api::name(command))};
  if (may_lack(Rule::all_alarms_hold)) {
    const apply::Handler& handler = apply::handler_of(command);
    if (handler.refused_if_corrupt && parts_.alarms.has_corrupt()) return {error(EtcdError::corrupt)};
    if (handler.refused_if_full && parts_.alarms.has_nospace()) return {error(EtcdError::no_space)};
  }
  Verdict verdict =
      command == Command::txn ? check_txn(caller, request) : Verdict{check_permission(caller, command, request)};
  if (verdict.status.ok()) verdict.status = check_fields(command, request);
  // Apply may not check again, so a permission that was just revoked must be known here.
  if (may_lack(Rule::permissions_hold_during_alarms) &&
      (changes_auth(command) || parts_.alarms.has_nospace() || parts_.alarms.has_corrupt()))
    verdict.needs_current_state = true;
  return verdict;
}

// VD-37 to VD-40.
MixedClusterCheck::Verdict MixedClusterCheck::check_txn(const auth::Caller& caller, std::string_view request) const {
  const auto txn = parse_as<pb::TxnRequest>(request);
  if (parts_.alarms.has_nospace() && api::cost(txn) > 0) return {error(EtcdError::no_space)};
  Verdict verdict{api::check_txn(parts_.auth, parts_.leases.key_finder(), caller, txn)};
  // Which branch will run isn't known yet, so both count.
  for (const auto* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch) {
      const bool needs_more_permissions =
          operation.has_request_range() || operation.request_put().prev_kv() || operation.request_put().lease() != 0;
      if (operation.has_request_txn() || (needs_more_permissions && !caller.username.empty()))
        verdict.needs_current_state = true;
      const Revision revision(lacks(Rule::all_members_check_txn_ranges) ? operation.request_range().revision() : 0);
      if (revision == Revision(0)) continue;
      verdict.needs_current_state = true;
      const auto store = parts_.member.store();
      if (revision > store->current_revision()) verdict.status.Update(error(EtcdError::future_rev));
      if (revision < store->compacted_revision()) verdict.status.Update(error(EtcdError::compacted));
    }
  return verdict;
}

// VD-43.
absl::Status MixedClusterCheck::check_permission(const auth::Caller& caller, Command command,
                                                 std::string_view request) const {
  if (!may_lack(Rule::permissions_hold_during_alarms)) return absl::OkStatus();
  if (command == Command::delete_range)
    return api::check_delete(parts_.auth, caller, parse_as<pb::DeleteRangeRequest>(request));
  if (command == Command::lease_revoke)
    return api::check_lease_keys(parts_.auth, parts_.leases.key_finder(), caller,
                                 LeaseId(parse_as<pb::LeaseRevokeRequest>(request).id()));
  return changes_auth(command) ? parts_.auth.require_admin(caller) : absl::OkStatus();
}

// VD-42, VD-49.
absl::Status MixedClusterCheck::check_fields(Command command, std::string_view request) const {
  if (command == Command::lease_grant && lacks(Rule::all_lease_ids_are_loaded)) {
    const int64_t id = parse_as<pb::LeaseGrantRequest>(request).id();
    if (id < 0 || id == INT64_MAX) return refusal("a lease with this ID");
  }
  if (!may_lack(Rule::roles_and_users_are_validated)) return absl::OkStatus();
  const auto stored = parts_.auth.state();
  if (command == Command::auth_role_grant_permission) {
    const auto grant = parse_as<pb::AuthRoleGrantPermissionRequest>(request);
    if (grant.has_perm() && !auth::is_valid_range(grant.perm().key(), grant.perm().range_end()))
      return error(EtcdError::invalid_auth_mgmt);
    const auto& role = stored->roles.find(grant.name());
    if (lacks(Rule::roles_and_users_are_validated) && role != nullptr &&
        is_sorted_differently(role->role(), grant.perm().key()))
      return refusal("a role with seven permissions, of which two have the same key");
  }
  if (command == Command::auth_user_change_password && lacks(Rule::roles_and_users_are_validated)) {
    const auto& user = stored->users.find(parse_as<pb::AuthUserChangePasswordRequest>(request).name());
    if (user != nullptr && !user->user().has_options) return refusal("a new password for a user without options");
  }
  return absl::OkStatus();
}

absl::Status MixedClusterCheck::check_compaction(Revision revision) const {
  const auto store = parts_.member.store();
  if (revision <= store->compacted_revision() || !parts_.releases.may_have_etcd(*parts_.member.cluster()) ||
      !store->recreates_key_at(revision))
    return absl::OkStatus();
  return failed_precondition(
      fmt::format("holdfast: revision {} deletes a key and puts it again, and etcd members would "
                  "lose that key; compact at another revision",
                  revision.value));
}

absl::Status MixedClusterCheck::refusal(std::string_view what) const {
  if (parts_.releases.oldest() == api::kOwnRelease)
    return failed_precondition(fmt::format("etcdserver: the cluster's version is 3.{}, whose members can't handle {}",
                                           parts_.releases.oldest_possible().minor, what));
  const MemberId member = parts_.releases.oldest_member();
  return failed_precondition(fmt::format(
      "etcdserver: {} runs etcd {}, which can't handle {}; upgrade or replace it first",
      member ? fmt::format("member {:x}", member.value) : "a member", parts_.releases.oldest().to_string(), what));
}

}  // namespace holdfast::server
