#include "server/auth_change_check.h"

#include <algorithm>

#include "api/go_protobuf.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::server {

namespace {

// A grant replaces only the first permission that begins at its key, and otherwise adds one (AUT-15).
bool leaves_more_access(const auth::Role& role, const authpb::Permission& granted) {
  if (granted.permtype() == authpb::Permission::READWRITE) return false;
  const auto same_key = std::ranges::equal_range(role.permissions, granted.key(), {}, &auth::Permission::key);
  return !same_key.empty() && std::any_of(same_key.begin() + 1, same_key.end(), [&](const auth::Permission& each) {
    return each.range_end == granted.range_end() && static_cast<int>(each.type) != granted.permtype();
  });
}

}  // namespace

absl::Status check_auth_change(const auth::AuthStore& store, const auth::Caller& caller, api::Command command,
                               std::string_view request) {
  const auto state = store.state();
  if (command == api::Command::auth_user_change_password) {
    const auto& user = state->users.find(api::parse_as<etcdserverpb::AuthUserChangePasswordRequest>(request).name());
    if (user == nullptr || !user->user().no_password || !store.require_admin(caller).ok()) return absl::OkStatus();
    return failed_precondition(
        "holdfast: this user was added without a password, and can't get one; delete the user and add it again");
  }
  const auto grant = api::parse_as<etcdserverpb::AuthRoleGrantPermissionRequest>(request);
  if (!authpb::Permission::Type_IsValid(grant.perm().permtype()))
    return invalid_argument("holdfast: unknown permission type");
  const auto& role = state->roles.find(grant.name());
  if (role == nullptr || !leaves_more_access(role->role(), grant.perm()) || !store.require_admin(caller).ok())
    return absl::OkStatus();
  return failed_precondition(
      "holdfast: the role would keep its current permission for this range, because another one begins at the same "
      "key; revoke the current permission first");
}

}  // namespace holdfast::server
