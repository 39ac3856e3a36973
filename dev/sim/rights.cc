#include "sim/rights.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "raft_internal.pb.h"

namespace holdfast::sim {

namespace pb = etcdserverpb;

namespace {

constexpr std::string_view kFromKey("\0", 1);
constexpr const char* kOldTokenUser = "the holder of an old token";
constexpr const char* kRoles[] = {"r0", "r1", "r2"};
// Ranges of the workload's keys. Each contains all keys of leases or none, so that the model needn't know leases.
constexpr std::pair<std::string_view, std::string_view> kGrantedRanges[] = {
    {"a", kFromKey}, {"k", "l"}, {"k0", "k2"}, {"k1", ""}, {"k2", "k4"}, {"k3", "l"}, {"e", "f"}};

// Returns the first key after a range. "\xff" is above all keys of the workload.
std::string key_after(const std::string& key, const std::string& end) {
  if (end == kFromKey) return "\xff";
  return end > key ? end : key + '\0';
}

// A range that ends at or below its key may be denied although the key is permitted (docs/decisions/0063).
bool has_empty_range(const KvOp& op) {
  return (!op.end.empty() && op.end != kFromKey && op.end <= op.key) ||
         std::ranges::any_of(op.then_ops, has_empty_range) || std::ranges::any_of(op.else_ops, has_empty_range);
}

}  // namespace

// --- Rights ---

bool Rights::apply(const api::ParsedRequest& request) {
  if (enabled_ && request.caller().username != auth::kRoot) return false;
  if (request.command() == api::Command::auth_enable)
    return users_.contains("root") && users_.at("root").contains("root") && !std::exchange(enabled_, true);
  if (!change(request.command(), request.message())) return false;
  ++revision_;
  return true;
}

bool Rights::change(api::Command command, const pb::InternalRaftRequest& request) {
  switch (command) {
    case api::Command::auth_disable:
      return std::exchange(enabled_, false);
    case api::Command::auth_user_add:
      return users_.try_emplace(request.auth_user_add().name()).second;
    case api::Command::auth_user_delete:
      return users_.erase(request.auth_user_delete().name()) > 0;
    case api::Command::auth_user_change_password:
      return users_.contains(request.auth_user_change_password().name());
    case api::Command::auth_user_grant_role: {
      const auto& grant = request.auth_user_grant_role();
      return users_.contains(grant.user()) && (grant.role() == auth::kRoot || roles_.contains(grant.role())) &&
             users_.at(grant.user()).insert(grant.role()).second;
    }
    case api::Command::auth_user_revoke_role: {
      const auto& revoke = request.auth_user_revoke_role();
      return users_.contains(revoke.name()) && users_.at(revoke.name()).erase(revoke.role()) > 0;
    }
    case api::Command::auth_role_add:
      return roles_.try_emplace(request.auth_role_add().name()).second;
    case api::Command::auth_role_delete:
      for (auto& [user, roles] : users_) roles.erase(request.auth_role_delete().role());
      return roles_.erase(request.auth_role_delete().role()) > 0;
    case api::Command::auth_role_grant_permission: {
      const auto& grant = request.auth_role_grant_permission();
      if (!roles_.contains(grant.name())) return false;
      const authpb::Permission& granted = grant.perm();
      roles_.at(grant.name())[granted.key()] = {granted.permtype(), granted.key(), granted.range_end()};
      return true;
    }
    case api::Command::auth_role_revoke_permission: {
      const auto& revoke = request.auth_role_revoke_permission();
      return roles_.contains(revoke.role()) && roles_.at(revoke.role()).erase(revoke.key()) > 0;
    }
    default:
      return false;
  }
}

// Moves `key` to the end of each permission that contains it, until it has passed the range.
bool Rights::covers(const std::string& user, int32_t type, std::string key, const std::string& end) const {
  if (!users_.contains(user)) return false;
  for (const std::string goal = key_after(key, end); key < goal;) {
    const std::string before = key;
    for (const std::string& role : users_.at(user))
      for (const auto& [first, permission] : roles_.at(role))
        if (first <= key && (permission.type == type || permission.type == auth::kReadWrite))
          key = std::max(key, key_after(first, permission.range_end));
    if (key == before) return false;
  }
  return true;
}

bool Rights::allows(const std::string& user, const KvOp& op) const {
  if (!enabled_ || user == auth::kRoot) return true;
  const auto allowed = [&](const KvOp& child) { return allows(user, child); };
  const auto readable = [&](const KvCompare& compare) { return covers(user, auth::kRead, compare.key, ""); };
  switch (op.kind) {
    case KvKind::range:
      return covers(user, auth::kRead, op.key, op.end);
    case KvKind::put:
    case KvKind::delete_range:
      return covers(user, auth::kWrite, op.key, op.end) && (!op.prev_kv || covers(user, auth::kRead, op.key, op.end));
    case KvKind::txn:
      return std::ranges::all_of(op.compares, readable) && std::ranges::all_of(op.then_ops, allowed) &&
             std::ranges::all_of(op.else_ops, allowed);
    case KvKind::compact:
      break;
  }
  return false;
}

// --- PermissionChecker ---

void PermissionChecker::on_committed(const raft::Entry& entry) {
  CHECK(entry.index == committed_ + 1);
  committed_ = entry.index;
  if (entry.type != raft::EntryType::normal || entry.data.size() == 0 || !request_.parse(entry.data.view())) return;
  const Rights& rights = rights_.rbegin()->second;
  const api::Command command = request_.command();
  if (command == api::Command::put || command == api::Command::txn) {
    const auto message = decode<pb::InternalRaftRequest>(std::string(entry.data.view()));
    const KvOp op = message.has_put() ? op_of(message.put()) : op_of(message.txn());
    if (!rights.is_old(request_.caller()) && rights.allows(request_.caller().username, op)) allow_values(op);
  } else if (Rights changed = rights; changed.apply(request_)) {
    rights_.emplace(entry.index, std::move(changed));
  }
}

void PermissionChecker::allow_values(const KvOp& op) {
  if (op.kind == KvKind::put) allowed_values_.insert(op.value);
  for (const KvOp& child : op.then_ops) allow_values(child);
  for (const KvOp& child : op.else_ops) allow_values(child);
}

void PermissionChecker::on_applied(Index index, int64_t revision) {
  applied_ = std::max(applied_, index);
  Indices& seen = revisions_.try_emplace(revision, Indices{index, index}).first->second;
  seen = {std::min(seen.first, index), std::max(seen.last, index)};
}

void PermissionChecker::on_response(const std::string& user, const KvOp& op, Index began, const KvResponse& response) {
  const bool succeeded = response.outcome == Outcome::ok;
  if (!succeeded && (!is(response.status, EtcdError::permission_denied) || has_empty_range(op))) return;
  if (!succeeded) ++denied_;
  // A member checks these two against its local state, however stale that is.
  const bool local = op.serializable || op.kind == KvKind::compact;
  Indices during{local ? Index(0) : began, committed_};
  if (succeeded && op.kind != KvKind::compact) {
    const auto [same, later] = revisions_.equal_range(response.result.revision);
    if (same != revisions_.begin()) during.first = std::max(during.first, std::prev(same)->second.last);
    if (later != revisions_.end()) during.last = later->second.first;
  }
  for (auto at = std::prev(rights_.upper_bound(during.first)); at != rights_.end() && at->first <= during.last; ++at)
    if (at->second.allows(user, op) == succeeded) return;
  if (verdict_.violated()) return;
  verdict_ =
      Verdict::violation(fmt::format("{} by {} {} against the rights from index {} to {}", describe(op), user,
                                     succeeded ? "succeeded" : "was denied", during.first.value, during.last.value));
}

Verdict PermissionChecker::check(const ChangesByRevision& changes) const {
  if (verdict_.violated()) return verdict_;
  for (const auto& [revision, events] : changes)
    for (const WatchEvent& event : events)
      if (event.type == WatchEvent::Type::put && !allowed_values_.contains(event.value))
        return Verdict::violation(fmt::format("{} was put at revision {} without permission", event.key, revision));
  return {};
}

// --- PermissionChanger ---

PermissionChanger::PermissionChanger(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines,
                                     const ClientKnobs& knobs, PermissionChecker& checker)
    : scheduler_(scheduler),
      machines_(machines),
      checker_(checker),
      random_(scheduler.random().fork()),
      pause_max_(std::chrono::milliseconds(random_.chance(1, 3) ? 300 : 2000)),
      client_(scheduler, machines, knobs, random_.next(), "root") {}

void PermissionChanger::start() {
  for (const char* role : kRoles) plan_role(role);
  for (const char* user : kUsers) plan_user(user);
  planned_.push_back(encode(pb::AuthEnableRequest()));
  send_next();
  try_old_token();
}

void PermissionChanger::plan_user(const std::string& user) {
  pb::AuthUserAddRequest add;
  add.set_name(user);
  add.set_password(kPassword);
  planned_.push_back(encode(add));
  plan_grant(user, user == auth::kRoot ? user : kRoles[random_.below(std::size(kRoles))]);
}

void PermissionChanger::plan_role(const std::string& role) {
  pb::AuthRoleAddRequest add;
  add.set_name(role);
  planned_.push_back(encode(add));
  plan_permission(role, {auth::kReadWrite, "k", "l"});
}

void PermissionChanger::plan_grant(const std::string& user, const std::string& role) {
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user(user);
  grant.set_role(role);
  planned_.push_back(encode(grant));
}

void PermissionChanger::plan_permission(const std::string& role, const auth::Permission& permission) {
  pb::AuthRoleGrantPermissionRequest grant;
  grant.set_name(role);
  grant.mutable_perm()->set_permtype(static_cast<authpb::Permission::Type>(permission.type));
  grant.mutable_perm()->set_key(permission.key);
  grant.mutable_perm()->set_range_end(permission.range_end);
  planned_.push_back(encode(grant));
}

void PermissionChanger::plan_change() {
  const std::string user = kUsers[1 + random_.below(kUsers.size() - 1)];
  const std::string role = kRoles[random_.below(std::size(kRoles))];
  const auto [key, end] = kGrantedRanges[random_.below(std::size(kGrantedRanges))];
  const uint64_t percent = random_.below(100);
  if (percent < 25) {
    plan_permission(role, {static_cast<int32_t>(random_.below(3)), std::string(key), std::string(end)});
  } else if (percent < 50) {
    pb::AuthRoleRevokePermissionRequest revoke;
    revoke.set_role(role);
    revoke.set_key(std::string(key));
    revoke.set_range_end(std::string(end));
    planned_.push_back(encode(revoke));
  } else if (percent < 65) {
    plan_grant(user, role);
  } else if (percent < 80) {
    pb::AuthUserRevokeRoleRequest revoke;
    revoke.set_name(user);
    revoke.set_role(role);
    planned_.push_back(encode(revoke));
  } else if (percent < 90) {
    pb::AuthUserChangePasswordRequest change;  // to the same one, so that the clients can log in again
    change.set_name("root");
    change.set_password(kPassword);
    planned_.push_back(encode(change));
  } else if (percent < 94) {
    pb::AuthRoleDeleteRequest deletion;
    deletion.set_role(role);
    planned_.push_back(encode(deletion));
    plan_role(role);
  } else if (percent < 97) {
    pb::AuthUserDeleteRequest deletion;
    deletion.set_name(user);
    planned_.push_back(encode(deletion));
    plan_user(user);
  } else {
    planned_.push_back(encode(pb::AuthDisableRequest()));
    planned_.push_back(encode(pb::AuthEnableRequest()));
  }
}

void PermissionChanger::send_next() {
  if (planned_.empty() && stopped_) return;
  if (planned_.empty()) plan_change();
  auto on_reply = [this, token = client_.library().token()](const absl::StatusOr<std::string>& response) {
    if (response.ok() && !token.empty() && std::string_view(planned_.front().path).ends_with("ChangePassword"))
      old_tokens_.push_back(token);
    // FAILED_PRECONDITION: the user or role exists already, or doesn't exist.
    const bool known = response.ok() || (absl::IsFailedPrecondition(response.status()) &&
                                         !is(response.status(), EtcdError::not_supported_for_learner));
    if (known) planned_.pop_front();
    const env::Duration most = planned_.empty() ? pause_max_ : std::chrono::milliseconds(known ? 10 : 200);
    scheduler_.after(env::Duration(random_.between(0, most.count())), [this] { send_next(); });
  };
  client_.call(planned_.front(), {.timeout = std::chrono::seconds(2)}, std::move(on_reply));
}

void PermissionChanger::try_old_token() {
  if (stopped_) return;
  scheduler_.after(std::chrono::milliseconds(random_.between(1, 400)), [this] { try_old_token(); });
  Machine& machine = *machines_[random_.below(machines_.size())];
  if (old_tokens_.empty() || !machine.serving()) return;
  // The key doesn't exist, so the other checkers needn't know the request.
  const KvOp op{.kind = random_.chance(1, 2) ? KvKind::range : KvKind::delete_range, .key = "none"};
  machine.rpc().post([this, &machine, op, token = old_tokens_[random_.below(old_tokens_.size())]] {
    const auto caller = machine.member().authenticator().identify({.token = token, .certificate = {}});
    if (!caller.ok()) return;
    const EncodedRequest request = request_of(op, 0);
    serve_call(machine, {.reply_on = &machine.rpc(), .caller = *caller}, request.path, request.message,
               [this, op, began = checker_.applied()](const absl::StatusOr<std::string>& response) {
                 checker_.on_response(kOldTokenUser, op, began, to_response(op, response));
               });
  });
}

}  // namespace holdfast::sim
