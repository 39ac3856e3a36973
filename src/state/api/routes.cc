#include "api/routes.h"

#include <algorithm>

#include "api/auditor.h"
#include "base/check.h"
#include "base/errors.h"

namespace holdfast::api {

namespace {

absl::Status check_caller(Allowed allowed, const auth::Caller& caller, const auth::Permissions& permissions) {
  switch (allowed) {
    case Allowed::anyone:
      return absl::OkStatus();
    case Allowed::certificate:
      return caller.is_from_certificate ? absl::OkStatus() : permissions.require_user(caller);
    case Allowed::user:
      return permissions.require_user(caller);
    case Allowed::monitor:
      return permissions.require_role(caller, auth::kMonitorRole);
    case Allowed::backup:
      return permissions.require_role(caller, auth::kBackupRole);
    default:
      CHECK(allowed == Allowed::root, "the handler must check this route");
      return permissions.require_admin(caller);
  }
}

}  // namespace

const Route* find_route(uint8_t port, std::string_view path) {
  for (const Route& route : kRoutes) {
    const bool is_in_subtree = route.path.ends_with('/') &&
                               (path.starts_with(route.path) || path == route.path.substr(0, route.path.size() - 1));
    if ((route.ports & port) != 0 && (path == route.path || is_in_subtree)) return &route;
  }
  return nullptr;
}

const Route* find_route(Command command) {
  const Route* found = std::ranges::find(kRoutes, command, &Route::command);
  return command != Command() && found != std::end(kRoutes) ? found : nullptr;
}

absl::Status authorize(RouteRef route, const CallContext& context, const auth::Permissions& permissions,
                       Auditor* auditor) {
  RETURN_IF_ERROR(check_caller(route->allowed, context.caller, permissions));
  if (auditor != nullptr && route->audit == Audit::action)
    auditor->on_allowed({route->path, context.caller.username, context.client});
  return absl::OkStatus();
}

}  // namespace holdfast::api
