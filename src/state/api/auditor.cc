#include "api/auditor.h"

#include "api/routes.h"
#include "base/errors.h"

namespace holdfast::api {

std::string_view method_of(Command command) {
  const Route* route = find_route(command);
  return route != nullptr ? route->path : "";
}

bool is_audited_change(Command command) {
  const Route* route = find_route(command);
  return route != nullptr && route->audit == Audit::change;
}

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
