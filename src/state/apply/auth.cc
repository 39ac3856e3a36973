// Applies the commands of the Auth service (AUT-01..19; etcd apply/auth.go and apply/backend.go). auth::AuthStore
// executes them; this file checks who may send them, stores the changed records and creates the responses.
#include <algorithm>
#include <optional>

#include "absl/strings/escaping.h"
#include "apply/commands.h"
#include "auth/auth_store.h"
#include "auth/password.h"
#include "base/errors.h"
#include "base/random.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

namespace pb = etcdserverpb;

namespace {

// Decodes base64 as Go does: padding is required, and line breaks are skipped.
std::optional<std::string> decode_padded_base64(std::string text) {
  std::erase_if(text, [](char c) { return c == '\r' || c == '\n'; });
  const bool has_spaces = std::any_of(text.begin(), text.end(), [](unsigned char c) { return c <= ' '; });
  std::string decoded;
  if (has_spaces || text.size() % 4 != 0 || !absl::Base64Unescape({text.data(), text.size()}, &decoded))
    return std::nullopt;
  return decoded;
}

// Derives the salt from the entry, so that all Holdfast members store the same hash.
class EntrySalt : public env::SecretRandom {
 public:
  explicit EntrySalt(uint64_t request_id) : random_(request_id) {}
  void fill(void* bytes, size_t size) override {
    std::generate_n(static_cast<uint8_t*>(bytes), size, [this] { return static_cast<uint8_t>(random_.next() >> 56); });
  }

 private:
  Random random_;
};

// Returns the bcrypt hash of the new password, or nothing if the request has none that is valid. Members before 3.5
// write the password itself into the Raft log. Only in a cluster with such members does bcrypt run here and delay other
// commands.
template <class Request>
std::optional<std::string> password_hash(const Request& request, uint64_t request_id) {
  if (request.password().empty() || !request.hashedpassword().empty())
    return decode_padded_base64(request.hashedpassword());
  EntrySalt salt(request_id);
  auto hash = auth::hash_password(request.password(), auth::kDefaultBcryptCost, salt);
  if (!hash.ok()) return std::nullopt;
  return *std::move(hash);
}

void fill(authpb::Permission& out, const auth::Permission& permission) {
  out.set_permtype(static_cast<authpb::Permission_Type>(permission.type));
  out.set_key(permission.key);
  out.set_range_end(permission.range_end);
}

// Returns true if the caller is an admin (AUT-19). Otherwise, puts the error into `result`.
bool may_administrate(const State& state, const Invocation& call, Result& result) {
  result.status = state.environment.auth.require_admin(call.request.caller());
  return result.status.ok();
}

// The same for a command that changes something.
bool may_change(const State& state, const Invocation& call, Result& result) {
  result.status = state.permissions().require_admin(call.request.caller());
  return result.status.ok();
}

// Stores the records of a change, and logs it with etcd's message.
void finish(State& state, const absl::StatusOr<auth::RecordChanges>& changes, std::string_view done,
            const std::vector<LogField>& fields, Result& result) {
  result.status = changes.status();
  result.revision = state.store->current_revision();
  if (!changes.ok() || changes->empty()) return;
  state.write(*changes);
  if (state.environment.log.enabled(LogLevel::info))
    state.environment.log.write(LogLevel::info, done, fields, __FILE__, __LINE__);
}

}  // namespace

void apply_auth_enable(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  finish(state, state.environment.auth.enable(), "enabled authentication", {}, result);
}

void apply_auth_disable(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  finish(state, state.environment.auth.disable(), "disabled authentication", {}, result);
  state.environment.tokens.clear();
}

void apply_auth_status(State& state, const Invocation&, Result& result) {
  const auto stored = state.environment.auth.state();
  result.revision = state.store->current_revision();
  auto& response = result.as<pb::AuthStatusResponse>();
  response.set_enabled(stored->enabled);
  response.set_authrevision(stored->revision);
}

// Gives the user a token (AUT-05). The member that got the client's call has checked the password.
void apply_authenticate(State& state, const Invocation& call, Result& result) {
  const pb::InternalAuthenticateRequest& request = call.request.message().authenticate();
  const auto stored = state.environment.auth.state();
  const auto& user = stored->users.find(request.name());
  result.revision = state.store->current_revision();
  if (!stored->enabled)
    result.status = error(EtcdError::auth_not_enabled);
  else if (user == nullptr || user->user().no_password)
    result.status = error(EtcdError::auth_failed);
  else
    result.as<pb::AuthenticateResponse>().set_token(
        state.environment.tokens.assign(request.name(), request.simple_token(), state.consistent.index));
}

// --- users ---

void apply_user_add(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthUserAddRequest& add = call.request.message().auth_user_add();
  const bool no_password = add.options().no_password();
  const auto hash = no_password ? std::nullopt : password_hash(add, call.request.id());
  finish(state, state.environment.auth.add_user(add.name(), hash, no_password), "added a user",
         {{"user-name", add.name()}}, result);
}

void apply_user_delete(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const std::string& name = call.request.message().auth_user_delete().name();
  finish(state, state.environment.auth.delete_user(name), "deleted a user", {{"user-name", name}}, result);
  if (result.status.ok()) state.environment.tokens.remove_user(name);
}

void apply_user_change_password(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthUserChangePasswordRequest& change = call.request.message().auth_user_change_password();
  const auto log_out = [&] { state.environment.tokens.remove_user(change.name()); };
  finish(state,
         state.environment.auth.change_password(change.name(), password_hash(change, call.request.id()), log_out),
         "changed a password of a user", {{"user-name", change.name()}}, result);
}

void apply_user_grant_role(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthUserGrantRoleRequest& grant = call.request.message().auth_user_grant_role();
  finish(state, state.environment.auth.grant_role(grant.user(), grant.role()), "granted a role to a user",
         {{"user-name", grant.user()}, {"added-role-name", grant.role()}}, result);
}

void apply_user_revoke_role(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthUserRevokeRoleRequest& revoke = call.request.message().auth_user_revoke_role();
  finish(state, state.environment.auth.revoke_role(revoke.name(), revoke.role()), "revoked a role from a user",
         {{"user-name", revoke.name()}, {"revoked-role-name", revoke.role()}}, result);
}

// AUT-16: users may read their own roles.
void apply_user_get(State& state, const Invocation& call, Result& result) {
  const std::string& name = call.request.message().auth_user_get().name();
  if (!may_administrate(state, call, result) && name != call.request.caller().username) return;
  const auto stored = state.environment.auth.state();
  const auto& user = stored->users.find(name);
  result.status = user != nullptr ? absl::OkStatus() : error(EtcdError::user_not_found);
  if (user == nullptr) return;
  result.revision = state.store->current_revision();
  for (const std::string& role : user->user().roles) result.as<pb::AuthUserGetResponse>().add_roles(role);
}

void apply_user_list(State& state, const Invocation& call, Result& result) {
  if (!may_administrate(state, call, result) || !call.has_waiter) return;
  result.revision = state.store->current_revision();
  const auto stored = state.environment.auth.state();
  for (const auto& user : stored->users.sorted()) result.as<pb::AuthUserListResponse>().add_users(user->name());
}

// --- roles ---

void apply_role_add(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const std::string& name = call.request.message().auth_role_add().name();
  finish(state, state.environment.auth.add_role(name), "created a role", {{"role-name", name}}, result);
}

void apply_role_delete(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const std::string& name = call.request.message().auth_role_delete().role();
  finish(state, state.environment.auth.delete_role(name), "deleted a role", {{"role-name", name}}, result);
}

void apply_role_grant_permission(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthRoleGrantPermissionRequest& grant = call.request.message().auth_role_grant_permission();
  const auth::Permission permission{grant.perm().permtype(), grant.perm().key(), grant.perm().range_end()};
  const auto ranges = state.follows(api::Rule::roles_and_users_are_validated) ? auth::Ranges::valid : auth::Ranges::any;
  finish(state, state.environment.auth.grant_permission(grant.name(), grant.has_perm() ? &permission : nullptr, ranges),
         "granted/updated a permission to a user",
         {{"user-name", grant.name()}, {"key", permission.key}, {"range-end", permission.range_end}}, result);
}

void apply_role_revoke_permission(State& state, const Invocation& call, Result& result) {
  if (!may_change(state, call, result)) return;
  const pb::AuthRoleRevokePermissionRequest& revoke = call.request.message().auth_role_revoke_permission();
  finish(state, state.environment.auth.revoke_permission(revoke.role(), revoke.key(), revoke.range_end()),
         "revoked a permission on range",
         {{"role-name", revoke.role()}, {"key", revoke.key()}, {"range-end", revoke.range_end()}}, result);
}

// AUT-16: users may read their own roles.
void apply_role_get(State& state, const Invocation& call, Result& result) {
  const std::string& name = call.request.message().auth_role_get().role();
  const auto stored = state.environment.auth.state();
  const auto& caller = stored->users.find(call.request.caller().username);
  if (!may_administrate(state, call, result) && (caller == nullptr || !caller->has_role(name))) return;
  const auto& role = stored->roles.find(name);
  result.status = role != nullptr ? absl::OkStatus() : error(EtcdError::role_not_found);
  if (role == nullptr) return;
  result.revision = state.store->current_revision();
  auto& response = result.as<pb::AuthRoleGetResponse>();
  if (name == auth::kRoot) return fill(*response.add_perm(), {auth::kReadWrite, "", std::string(1, '\0')});
  for (const auth::Permission& permission : role->role().permissions) fill(*response.add_perm(), permission);
}

void apply_role_list(State& state, const Invocation& call, Result& result) {
  if (!may_administrate(state, call, result) || !call.has_waiter) return;
  result.revision = state.store->current_revision();
  const auto stored = state.environment.auth.state();
  for (const auto& role : stored->roles.sorted()) result.as<pb::AuthRoleListResponse>().add_roles(role->name());
}

}  // namespace holdfast::apply
