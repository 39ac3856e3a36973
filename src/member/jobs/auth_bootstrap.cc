#include "jobs/auth_bootstrap.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "apply/serialize.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::jobs {

AuthBootstrap::AuthBootstrap(Parts parts, std::string password, Task on_enabled)
    : parts_(parts), password_(std::move(password)), on_enabled_(std::move(on_enabled)) {}

void AuthBootstrap::stop() {
  parts_.executor.post([this] { is_stopped_ = true; });
}

void AuthBootstrap::run() {
  if (is_stopped_) return;
  const auto state = parts_.auth.state();
  if (state->enabled) return on_enabled_();
  if (!std::exchange(has_begun_, true)) {
    coverage_probe<"jobs.auth_bootstrap">();
    parts_.log.audited(Audited::setting, LogLevel::info, "enabling auth, because --root-password-file is set");
    for (const auto& user : state->users.sorted())
      if (user->has_root_role() && user->name() != auth::kRoot)
        parts_.log.warn("another user has the root role; anyone could have granted it while auth was disabled",
                        {{"user-name", user->name()}});
  }
  const auto& root = state->users.find(auth::kRoot);
  if (root == nullptr) return add_root();
  parts_.passwords.check(auth::kRoot, root->user().password, password_, limits::kOwnRequest, parts_.executor,
                         [this, state](const absl::StatusOr<bool>& matches) {
                           if (!matches.ok()) return retry(matches.status());
                           if (state != parts_.auth.state()) return run();
                           *matches ? grant_role_or_enable(*state) : delete_root();
                         });
}

void AuthBootstrap::add_root() {
  parts_.passwords.hash(password_, limits::kOwnRequest, parts_.executor,
                        [this](const absl::StatusOr<std::string>& hash) {
                          if (!hash.ok()) return retry(hash.status());
                          etcdserverpb::AuthUserAddRequest request;
                          request.set_name(std::string(auth::kRoot));
                          request.set_hashedpassword(absl::Base64Escape(*hash));
                          request.mutable_options();  // VD-42
                          propose(api::Command::auth_user_add, apply::serialize_small(request));
                        });
}

// Changing the password instead would have no effect on a user that was created with --no-password.
void AuthBootstrap::delete_root() {
  etcdserverpb::AuthUserDeleteRequest request;
  request.set_name(std::string(auth::kRoot));
  propose(api::Command::auth_user_delete, apply::serialize_small(request));
}

void AuthBootstrap::grant_role_or_enable(const auth::AuthState& state) {
  if (state.roles.find(auth::kRoot) == nullptr) {
    etcdserverpb::AuthRoleAddRequest request;
    request.set_name(std::string(auth::kRoot));
    return propose(api::Command::auth_role_add, apply::serialize_small(request));
  }
  if (state.users.find(auth::kRoot)->has_root_role()) return propose(api::Command::auth_enable, "");
  etcdserverpb::AuthUserGrantRoleRequest request;
  request.set_user(std::string(auth::kRoot));
  request.set_role(std::string(auth::kRoot));
  propose(api::Command::auth_user_grant_role, apply::serialize_small(request));
}

void AuthBootstrap::propose(api::Command command, std::string_view request) {
  parts_.proposer.propose(
      {.reply_on = &parts_.executor}, command, request,
      [this](std::unique_ptr<apply::Result> result) { result->status.ok() ? run() : retry(result->status); });
}

void AuthBootstrap::retry(const absl::Status& error) {
  const bool lost_race = absl::IsFailedPrecondition(error) || parts_.auth.enabled();  // against another member
  if (!lost_race && !is_stopped_) parts_.log.warn("failed to enable auth; retrying", {{"error", message(error)}});
  parts_.executor.post_after(std::chrono::milliseconds(100), [this] { run(); });
}

}  // namespace holdfast::jobs
