#include "jobs/auth_bootstrap.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "apply/serialize.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "jobs/awaitables.h"
#include "rpc.pb.h"

namespace holdfast::jobs {

AuthBootstrap::AuthBootstrap(Parts parts, std::string password, Task on_enabled)
    : parts_(parts), password_(std::move(password)), on_enabled_(std::move(on_enabled)) {}

void AuthBootstrap::stop() {
  parts_.executor.post([this] { workflow_.stop(); });
}

env::Async<> AuthBootstrap::enable() {
  if (const auto state = parts_.auth.state(); !state->enabled) {
    coverage_probe<"jobs.auth_bootstrap">();
    parts_.log.audited(Audited::setting, LogLevel::info, "enabling auth, because --root-password-file is set");
    for (const auto& user : state->users.sorted())
      if (user->has_root_role() && user->name() != auth::kRoot)
        parts_.log.warn("another user has the root role; anyone could have granted it while auth was disabled",
                        {{"user-name", user->name()}});
  }
  while (!parts_.auth.state()->enabled) {
    const absl::Status status = co_await make_next_change();
    if (status.ok()) continue;
    const bool lost_race = absl::IsFailedPrecondition(status) || parts_.auth.enabled();  // against another member
    if (!lost_race) parts_.log.warn("failed to enable auth; retrying", {{"error", message(status)}});
    co_await env::delay(parts_.executor, std::chrono::milliseconds(100));
  }
  on_enabled_();
}

env::Async<absl::Status> AuthBootstrap::make_next_change() {
  const auto state = parts_.auth.state();
  if (state->enabled) co_return absl::OkStatus();
  const auto& root = state->users.find(auth::kRoot);
  if (root == nullptr) {
    const auto hash = co_await env::call<absl::StatusOr<std::string>>(&auth::Passwords::hash, parts_.passwords,
                                                                      password_, limits::kOwnRequest, parts_.executor);
    if (!hash.ok()) co_return hash.status();
    etcdserverpb::AuthUserAddRequest request;
    request.set_name(std::string(auth::kRoot));
    request.set_hashedpassword(absl::Base64Escape(*hash));
    request.mutable_options();  // VD-42
    co_return co_await change(api::Command::auth_user_add, apply::serialize_small(request));
  }
  const auto matches =
      co_await env::call<absl::StatusOr<bool>>(&auth::Passwords::check, parts_.passwords, auth::kRoot,
                                               root->user().password, password_, limits::kOwnRequest, parts_.executor);
  if (!matches.ok() || state != parts_.auth.state()) co_return matches.status();
  // Changing the password instead would have no effect on a user that was created with --no-password.
  if (!*matches) {
    etcdserverpb::AuthUserDeleteRequest request;
    request.set_name(std::string(auth::kRoot));
    co_return co_await change(api::Command::auth_user_delete, apply::serialize_small(request));
  }
  if (state->roles.find(auth::kRoot) == nullptr) {
    etcdserverpb::AuthRoleAddRequest request;
    request.set_name(std::string(auth::kRoot));
    co_return co_await change(api::Command::auth_role_add, apply::serialize_small(request));
  }
  if (root->has_root_role()) co_return co_await change(api::Command::auth_enable, "");
  etcdserverpb::AuthUserGrantRoleRequest request;
  request.set_user(std::string(auth::kRoot));
  request.set_role(std::string(auth::kRoot));
  co_return co_await change(api::Command::auth_user_grant_role, apply::serialize_small(request));
}

env::Pending<absl::Status> AuthBootstrap::change(api::Command command, std::string_view request) {
  return propose(parts_.proposer, {.reply_on = &parts_.executor}, command, request);
}

}  // namespace holdfast::jobs
