#include "api/auditor.h"

#include <algorithm>

#include "base/errors.h"

namespace holdfast::api {

namespace {

struct AuditedCommand {
  Command command;
  std::string_view method;
  bool is_change;
};

constexpr AuditedCommand kAuditedCommands[] = {
    {Command::put, "/etcdserverpb.KV/Put", false},
    {Command::txn, "/etcdserverpb.KV/Txn", false},
    {Command::delete_range, "/etcdserverpb.KV/DeleteRange", false},
    {Command::lease_revoke, "/etcdserverpb.Lease/LeaseRevoke", false},
    {Command::alarm, "/etcdserverpb.Maintenance/Alarm", true},
    {Command::downgrade_info_set, "/etcdserverpb.Maintenance/Downgrade", true},
    {Command::auth_enable, "/etcdserverpb.Auth/AuthEnable", true},
    {Command::auth_disable, "/etcdserverpb.Auth/AuthDisable", true},
    {Command::auth_user_add, "/etcdserverpb.Auth/UserAdd", true},
    {Command::auth_user_delete, "/etcdserverpb.Auth/UserDelete", true},
    {Command::auth_user_change_password, "/etcdserverpb.Auth/UserChangePassword", true},
    {Command::auth_user_grant_role, "/etcdserverpb.Auth/UserGrantRole", true},
    {Command::auth_user_revoke_role, "/etcdserverpb.Auth/UserRevokeRole", true},
    {Command::auth_user_list, "/etcdserverpb.Auth/UserList", false},
    {Command::auth_role_add, "/etcdserverpb.Auth/RoleAdd", true},
    {Command::auth_role_delete, "/etcdserverpb.Auth/RoleDelete", true},
    {Command::auth_role_grant_permission, "/etcdserverpb.Auth/RoleGrantPermission", true},
    {Command::auth_role_revoke_permission, "/etcdserverpb.Auth/RoleRevokePermission", true},
    {Command::auth_role_list, "/etcdserverpb.Auth/RoleList", false},
};

AuditedCommand find_audited(Command command) {
  const auto* found = std::ranges::find(kAuditedCommands, command, &AuditedCommand::command);
  return found != std::end(kAuditedCommands) ? *found : AuditedCommand{};
}

}  // namespace

std::string_view method_of(Command command) { return find_audited(command).method; }

bool is_audited_change(Command command) { return find_audited(command).is_change; }

bool is_refusal(const absl::Status& status, const auth::Permissions& permissions, const auth::Caller& caller) {
  using enum EtcdError;
  for (const EtcdError refusal : {permission_denied, invalid_auth_token, auth_old_revision, auth_failed})
    if (is(status, refusal)) return true;
  // An administrator gets these for the user in a request.
  for (const EtcdError refusal : {user_empty, user_not_found, no_password_user})
    if (is(status, refusal)) return !permissions.require_admin(caller).ok();
  return false;
}

}  // namespace holdfast::api
