#include "api/command.h"

#include "base/check.h"
#include "raft_internal.pb.h"

namespace holdfast::api {

namespace {

using R = etcdserverpb::InternalRaftRequest;

constexpr CommandRow kCommands[] = {
    {Command::cluster_version_set, "ClusterVersionSet", &R::has_cluster_version_set},
    {Command::cluster_member_attr_set, "ClusterMemberAttrSet", &R::has_cluster_member_attr_set},
    {Command::downgrade_info_set, "DowngradeInfoSet", &R::has_downgrade_info_set},
    {Command::downgrade_version_test, "DowngradeVersionTest", &R::has_downgrade_version_test},
    {Command::range, "Range", &R::has_range},
    {Command::put, "Put", &R::has_put},
    {Command::delete_range, "DeleteRange", &R::has_delete_range},
    {Command::txn, "Txn", &R::has_txn},
    {Command::compaction, "Compaction", &R::has_compaction},
    {Command::lease_grant, "LeaseGrant", &R::has_lease_grant},
    {Command::lease_revoke, "LeaseRevoke", &R::has_lease_revoke},
    {Command::lease_checkpoint, "LeaseCheckpoint", &R::has_lease_checkpoint},
    {Command::alarm, "Alarm", &R::has_alarm},
    {Command::authenticate, "Authenticate", &R::has_authenticate},
    {Command::auth_enable, "AuthEnable", &R::has_auth_enable},
    {Command::auth_disable, "AuthDisable", &R::has_auth_disable},
    {Command::auth_status, "AuthStatus", &R::has_auth_status},
    {Command::auth_user_add, "AuthUserAdd", &R::has_auth_user_add},
    {Command::auth_user_delete, "AuthUserDelete", &R::has_auth_user_delete},
    {Command::auth_user_change_password, "AuthUserChangePassword", &R::has_auth_user_change_password},
    {Command::auth_user_grant_role, "AuthUserGrantRole", &R::has_auth_user_grant_role},
    {Command::auth_user_get, "AuthUserGet", &R::has_auth_user_get},
    {Command::auth_user_revoke_role, "AuthUserRevokeRole", &R::has_auth_user_revoke_role},
    {Command::auth_role_add, "AuthRoleAdd", &R::has_auth_role_add},
    {Command::auth_role_grant_permission, "AuthRoleGrantPermission", &R::has_auth_role_grant_permission},
    {Command::auth_role_get, "AuthRoleGet", &R::has_auth_role_get},
    {Command::auth_role_revoke_permission, "AuthRoleRevokePermission", &R::has_auth_role_revoke_permission},
    {Command::auth_role_delete, "AuthRoleDelete", &R::has_auth_role_delete},
    {Command::auth_user_list, "AuthUserList", &R::has_auth_user_list},
    {Command::auth_role_list, "AuthRoleList", &R::has_auth_role_list},
};

}  // namespace

std::span<const CommandRow> commands() { return kCommands; }

std::string_view name(Command command) {
  if (command == Command::v2) return "V2";
  if (command == Command::conf_change) return "ConfChange";
  for (const CommandRow& row : kCommands)
    if (row.command == command) return row.name;
  return "unknown";
}

const google::protobuf::Descriptor& message_type(Command command) {
  const auto* field = R::descriptor()->FindFieldByNumber(static_cast<int>(command));
  CHECK(field != nullptr, "{} is no field of InternalRaftRequest", static_cast<uint32_t>(command));
  return *field->message_type();
}

}  // namespace holdfast::api
