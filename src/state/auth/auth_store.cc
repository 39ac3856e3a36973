#include "auth/auth_store.h"

#include <algorithm>
#include <map>
#include <utility>

#include "auth/etcd_order.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "base/wire.h"

namespace holdfast::auth {

namespace {

using wire::Field;
using wire::Reader;
using wire::Type;

std::string encode(const Permission& permission) {
  std::string record;
  wire::Writer writer(record);
  writer.put_nonzero_int64(1, permission.type);
  writer.put_nonempty_bytes(2, permission.key);
  writer.put_nonempty_bytes(3, permission.range_end);
  return record;
}

std::optional<Permission> parse_permission(std::string_view record) {
  Permission permission;
  Reader reader(record);
  Field field;
  while (reader.next(field)) {
    if (field.number == 1 && field.type == Type::varint) permission.type = field.as_int32();
    if (field.number == 2 && field.type == Type::bytes) permission.key = field.bytes;
    if (field.number == 3 && field.type == Type::bytes) permission.range_end = field.bytes;
  }
  if (!reader.ok()) return std::nullopt;
  return permission;
}

// Reads UserAddOptions.
bool parse_options(std::string_view record, User& user) {
  user.has_options = true;
  Reader reader(record);
  Field field;
  while (reader.next(field))
    if (field.number == 1 && field.type == Type::varint) user.no_password = field.as_bool();
  return reader.ok();
}

}  // namespace

std::string encode(const User& user) {
  std::string record;
  wire::Writer writer(record);
  writer.put_nonempty_bytes(1, user.name);
  writer.put_nonempty_bytes(2, user.password);
  for (const std::string& role : user.roles) writer.put_bytes(3, role);
  if (user.has_options) writer.put_bytes(4, user.no_password ? std::string_view("\x08\x01") : std::string_view());
  return record;
}

std::string encode(const Role& role) {
  std::string record;
  wire::Writer writer(record);
  writer.put_nonempty_bytes(1, role.name);
  for (const Permission& permission : role.permissions) writer.put_bytes(2, encode(permission));
  return record;
}

std::optional<User> parse_user(std::string_view record) {
  User user;
  Reader reader(record);
  Field field;
  while (reader.next(field)) {
    if (field.type != Type::bytes) continue;
    if (field.number == 1) user.name = field.bytes;
    if (field.number == 2) user.password = field.bytes;
    if (field.number == 3) user.roles.emplace_back(field.bytes);
    if (field.number == 4 && !parse_options(field.bytes, user)) return std::nullopt;
  }
  if (!reader.ok()) return std::nullopt;
  return user;
}

std::optional<Role> parse_role(std::string_view record) {
  Role role;
  Reader reader(record);
  Field field;
  while (reader.next(field)) {
    if (field.type != Type::bytes) continue;
    if (field.number == 1) role.name = field.bytes;
    if (field.number != 2) continue;
    auto permission = parse_permission(field.bytes);
    if (!permission) return std::nullopt;
    role.permissions.push_back(*std::move(permission));
  }
  if (!reader.ok()) return std::nullopt;
  return role;
}

namespace {

// Returns the first eight bytes as a number. A lower number means a lower key.
uint64_t head_of(std::string_view key) {
  char padded[8] = {};
  if (key.size() >= sizeof padded) return wire::read_be64(key.data());
  key.copy(padded, sizeof padded);
  return wire::read_be64(padded);
}

}  // namespace

KeyRanges::KeyRanges(std::vector<KeyRange> ranges) {
  std::erase_if(ranges, [](const KeyRange& range) {
    return range.begin.empty() || (!range.end.empty() && range.end <= range.begin);
  });
  std::sort(ranges.begin(), ranges.end(), [](const KeyRange& a, const KeyRange& b) { return a.begin < b.begin; });
  for (const KeyRange& range : ranges) {
    if (ranges_.empty() || (!ranges_.back().end.empty() && ranges_.back().end < range.begin)) {
      ranges_.push_back(range);
      continue;
    }
    std::string_view& end = ranges_.back().end;
    if (!end.empty() && (range.end.empty() || end < range.end)) end = range.end;
  }
  ranges_.shrink_to_fit();
  heads_.reserve(ranges_.size());
  for (const KeyRange& range : ranges_) heads_.push_back(head_of(range.begin));
}

const KeyRange* KeyRanges::find(std::string_view key) const {
  if (key.empty()) return nullptr;
  const uint64_t head = head_of(key);
  const auto higher = std::upper_bound(heads_.begin(), heads_.end(), head);
  auto after = ranges_.begin() + (higher - heads_.begin());
  if (higher != heads_.begin() && *std::prev(higher) == head)
    after = std::partition_point(ranges_.begin(), after, [key](const KeyRange& range) { return range.begin <= key; });
  if (after == ranges_.begin()) return nullptr;
  const KeyRange& range = *std::prev(after);
  return range.end.empty() || key < range.end ? &range : nullptr;
}

namespace {

KeyRange range_of(const Permission& permission) {
  if (permission.range_end.empty()) {
    // The range of one key ends at the next possible key, which is the key and a zero byte. A string's buffer has that
    // byte at its end.
    return {permission.key, {permission.key.data(), permission.key.size() + 1}};
  }
  if (permission.range_end == std::string_view("\0", 1)) return {permission.key, {}};
  return {permission.key, permission.range_end};
}

std::vector<KeyRange> ranges_of(const Role& role, int32_t type) {
  std::vector<KeyRange> ranges;
  for (const Permission& permission : role.permissions)
    if (permission.type == type || permission.type == kReadWrite) ranges.push_back(range_of(permission));
  return ranges;
}

}  // namespace

RolePermissions::RolePermissions(Role role)
    : role_(std::move(role)), readable_(ranges_of(role_, kRead)), writable_(ranges_of(role_, kWrite)) {}

size_t RolePermissions::memory_bytes() const {
  size_t bytes = sizeof *this + role_.name.size();
  for (const Permission& permission : role_.permissions)
    bytes += sizeof permission + 2 * sizeof(KeyRange) + permission.key.size() + permission.range_end.size();
  return bytes;
}

UserPermissions::UserPermissions(User user, std::vector<std::shared_ptr<const RolePermissions>> roles)
    : user_(std::move(user)), roles_(std::move(roles)), has_root_role_(has_role(kRoot)) {}

size_t UserPermissions::memory_bytes() const {
  size_t bytes = sizeof *this + user_.name.size() + user_.password.size();
  // The store also keeps the user's name for each role.
  for (const std::string& role : user_.roles) bytes += 2 * sizeof role + role.size() + user_.name.size();
  return bytes;
}

bool UserPermissions::has_role(std::string_view role) const {
  return std::binary_search(user_.roles.begin(), user_.roles.end(), role);
}

std::optional<std::string_view> UserPermissions::permitted_until(Access access, std::string_view key,
                                                                 std::string_view enough) const {
  std::optional<std::string_view> end;
  for (size_t i = 0, unhelpful = 0; unhelpful < roles_.size(); i = (i + 1) % roles_.size()) {
    const KeyRange* range = roles_[i]->ranges(access).find(end.value_or(key));
    unhelpful = range == nullptr ? unhelpful + 1 : 1;  // a role's own ranges don't touch
    if (range == nullptr) continue;
    end = range->end;
    if (range->end.empty() || (!enough.empty() && range->end >= enough)) break;
  }
  return end;
}

std::vector<KeyRange> UserPermissions::all_ranges(Access access) const {
  std::vector<KeyRange> all;
  for (const auto& role : roles_) all.append_range(ranges_of(role->role(), access == Access::read ? kRead : kWrite));
  return all;
}

// Checks ranges that end at or below their key, as etcd does. They are rare, so it keeps only the last user's trees.
class ReversedRanges {
 public:
  bool finds(const std::shared_ptr<const UserPermissions>& user, Access access, std::string_view key,
             std::string_view end) {
    const MutexLock lock(mutex_);
    if (std::exchange(user_, user) != user) trees_.clear();
    auto tree = trees_.find(access);
    if (tree == trees_.end()) tree = trees_.emplace(access, user->all_ranges(access)).first;
    return tree->second.finds(key, end);
  }

 private:
  Mutex mutex_;
  std::shared_ptr<const UserPermissions> user_ ABSL_GUARDED_BY(mutex_);
  std::map<Access, IntervalTree> trees_ ABSL_GUARDED_BY(mutex_);
};

bool is_valid_range(std::string_view key, std::string_view range_end) {
  return !key.empty() && (range_end.empty() || key < range_end || range_end == std::string_view("\0", 1));
}

namespace {

AuthRecordChange enabled_record(bool enabled) {
  return {RecordBucket::auth, std::string(kEnabledKey), std::string(1, enabled ? '\1' : '\0')};
}

AuthRecordChange revision_record(uint64_t revision) {
  std::string value;
  wire::append_be64(value, revision);
  return {RecordBucket::auth, std::string(kRevisionKey), std::move(value)};
}

absl::Status corrupted(std::string_view what) {
  return make_status(absl::StatusCode::kDataLoss, std::string("an auth record is corrupt: ").append(what));
}

}  // namespace

// --- checks ---

absl::Status AuthState::require_user(const Caller& caller) const {
  if (!enabled) return absl::OkStatus();
  if (caller.revision == 0) return error(EtcdError::user_empty);
  return users.find(caller.username) != nullptr ? absl::OkStatus() : error(EtcdError::permission_denied);
}

absl::Status AuthState::require_admin(const Caller& caller) const {
  if (!enabled) return absl::OkStatus();
  if (caller.username.empty()) return error(EtcdError::user_empty);
  const auto& user = users.find(caller.username);
  if (user == nullptr) return error(EtcdError::user_not_found);
  return user->has_root_role() ? absl::OkStatus() : error(EtcdError::permission_denied);
}

absl::Status AuthState::may(Access access, const Caller& caller, std::string_view key, std::string_view end) const {
  if (!enabled) return absl::OkStatus();
  if (caller.revision == 0) return error(EtcdError::user_empty);
  if (caller.revision < revision) return error(EtcdError::auth_old_revision);
  const auto& user = users.find(caller.username);
  if (user == nullptr) return error(EtcdError::permission_denied);
  if (user->has_root_role()) return absl::OkStatus();
  const bool is_open = end == std::string_view("\0", 1), is_reversed = !end.empty() && !is_open && end <= key;
  const std::string_view enough = is_open ? std::string_view() : std::max(key, end);
  const std::optional<std::string_view> until = user->permitted_until(access, key, enough);
  const bool is_permitted = until && (until->empty() || (!is_open && *until >= enough)) &&
                            (!is_reversed || reversed->finds(user, access, key, end));
  return is_permitted ? absl::OkStatus() : error(EtcdError::permission_denied);
}

absl::Status AuthStore::require_user(const Caller& caller) const {
  return enabled() ? state()->require_user(caller) : absl::OkStatus();
}

absl::Status AuthStore::require_admin(const Caller& caller) const {
  return enabled() ? state()->require_admin(caller) : absl::OkStatus();
}

absl::Status AuthStore::require_role(const Caller& caller, std::string_view role) const {
  const auto stored = state();
  absl::Status as_admin = stored->require_admin(caller);
  const auto& user = stored->users.find(caller.username);
  if (as_admin.ok() || user == nullptr || std::ranges::count(user->user().roles, role) == 0) return as_admin;
  // As for keys, a JSON web token doesn't outlast a change of the password.
  return caller.revision < stored->revision ? error(EtcdError::auth_old_revision) : absl::OkStatus();
}

absl::Status AuthStore::may_range(const Caller& caller, std::string_view key, std::string_view end) const {
  return enabled() ? state()->may(Access::read, caller, key, end) : absl::OkStatus();
}

absl::Status AuthStore::may_put(const Caller& caller, std::string_view key) const {
  return enabled() ? state()->may(Access::write, caller, key, {}) : absl::OkStatus();
}

absl::Status AuthStore::may_delete(const Caller& caller, std::string_view key, std::string_view end) const {
  return enabled() ? state()->may(Access::write, caller, key, end) : absl::OkStatus();
}

std::string AuthStore::permitted_until(Access access, const Caller& caller, std::string_view key) const {
  const auto stored = state();
  const auto& user = stored->users.find(caller.username);
  const auto until = user != nullptr ? user->permitted_until(access, key, {}) : std::nullopt;
  return until ? std::string(*until) : Permissions::permitted_until(access, caller, key);
}

size_t AuthStore::memory_bytes() const {
  const auto stored = state();
  return stored->users.memory_bytes() + stored->roles.memory_bytes();
}

// --- changes ---

AuthStore::AuthStore() {
  state_.reversed = std::make_shared<ReversedRanges>();
  publish();
}

void AuthStore::publish() {
  std::shared_ptr<const AuthState> before = state();
  published_.store(std::make_shared<const AuthState>(state_));
  revision_.store(state_.revision);
  enabled_.store(state_.enabled);
  if (listener_) listener_(std::move(before), state());
}

RecordChanges AuthStore::commit(RecordChanges changes) {
  changes.push_back(revision_record(++state_.revision));
  publish();
  return changes;
}

std::shared_ptr<const UserPermissions> AuthStore::permissions_of(User user) const {
  std::vector<std::shared_ptr<const RolePermissions>> roles;
  for (const std::string& name : user.roles)
    if (const auto& role = state_.roles.find(name); role != nullptr) roles.push_back(role);
  return std::make_shared<const UserPermissions>(std::move(user), std::move(roles));
}

void AuthStore::set_user(User user, RecordChanges& changes) {
  changes.push_back({RecordBucket::users, user.name, encode(user)});
  state_.users.set(permissions_of(std::move(user)));
}

void AuthStore::set_role(Role role, RecordChanges& changes) {
  changes.push_back({RecordBucket::roles, role.name, encode(role)});
  const std::string name = role.name;
  state_.roles.set(std::make_shared<const RolePermissions>(std::move(role)));
  if (auto holders = holders_.find(name); holders != holders_.end())
    for (const std::string& user : holders->second) state_.users.set(permissions_of(state_.users.find(user)->user()));
}

absl::StatusOr<RecordChanges> AuthStore::load(const AuthRecords& records) {
  state_ = {.reversed = state_.reversed};
  holders_.clear();
  if (records.revision) {
    if (records.revision->size() != 8) return corrupted(kRevisionKey);
    state_.revision = wire::read_be64(records.revision->data());
  }
  state_.enabled = records.enabled == std::string(1, '\1');
  for (const std::string& record : records.roles) {
    auto role = parse_role(record);
    if (!role) return corrupted("role");
    state_.roles.set(std::make_shared<const RolePermissions>(*std::move(role)));
  }
  for (const std::string& record : records.users) {
    auto user = parse_user(record);
    if (!user) return corrupted("user");
    for (const std::string& role : user->roles) holders_[role].insert(user->name);
    state_.users.set(permissions_of(*std::move(user)));
  }
  if (state_.revision == 0) return commit({});
  publish();
  return RecordChanges();
}

absl::StatusOr<RecordChanges> AuthStore::enable() {
  if (state_.enabled) return RecordChanges();
  const auto& root = state_.users.find(kRoot);
  if (root == nullptr) return error(EtcdError::root_user_not_exist);
  if (!root->has_root_role()) return error(EtcdError::root_role_not_exist);
  state_.enabled = true;
  publish();
  return RecordChanges{enabled_record(true)};
}

uint64_t revision_in_next_epoch(uint64_t revision, int64_t first) {
  constexpr int64_t kRevisionsPerEpoch = 2'000'000;  // two seconds of that clock
  constexpr int64_t kClockEpochMax = 500'000'000;    // a token's revision is a double
  const uint64_t epoch =
      std::max<uint64_t>(epoch_of(revision) + 1, std::clamp<int64_t>(first / kRevisionsPerEpoch, 0, kClockEpochMax));
  return (epoch << kChangeBits) + changes_of(revision);
}

RecordChanges AuthStore::expire_tokens(int64_t first) {
  state_.revision = revision_in_next_epoch(state_.revision, first);
  publish();
  return {revision_record(state_.revision)};
}

RecordChanges AuthStore::disable() {
  if (!state_.enabled) return {};
  state_.enabled = false;
  return commit({enabled_record(false)});
}

absl::StatusOr<RecordChanges> AuthStore::add_user(std::string_view name, std::optional<std::string> password_hash,
                                                  bool no_password) {
  if (name.empty()) return error(EtcdError::user_empty);
  if (state_.users.find(name) != nullptr) return error(EtcdError::user_already_exist);
  if (!no_password && !password_hash) return error(EtcdError::no_password_user);
  RecordChanges changes;
  set_user({.name = std::string(name),
            .password = no_password ? std::string() : *std::move(password_hash),
            .roles = {},
            .has_options = true,
            .no_password = no_password},
           changes);
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::change_password(std::string_view name,
                                                         std::optional<std::string> password_hash,
                                                         absl::FunctionRef<void()> log_out) {
  const auto& found = state_.users.find(name);
  if (found == nullptr) return error(EtcdError::user_not_found);
  User user = found->user();
  if (!user.no_password && !password_hash) return error(EtcdError::no_password_user);
  user.password = user.no_password ? std::string() : *std::move(password_hash);
  RecordChanges changes;
  set_user(std::move(user), changes);
  log_out();
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::delete_user(std::string_view name) {
  if (state_.enabled && name == kRoot) return error(EtcdError::invalid_auth_mgmt);
  const auto user = state_.users.find(name);
  if (user == nullptr) return error(EtcdError::user_not_found);
  for (const std::string& role : user->user().roles) holders_[role].erase(user->name());
  state_.users.erase(name);
  return commit({{RecordBucket::users, std::string(name), std::nullopt}});
}

absl::StatusOr<RecordChanges> AuthStore::grant_role(std::string_view name, std::string_view role) {
  const auto& found = state_.users.find(name);
  if (found == nullptr) return error(EtcdError::user_not_found);
  if (role != kRoot && state_.roles.find(role) == nullptr) return error(EtcdError::role_not_found);
  if (found->has_role(role)) return RecordChanges();
  User user = found->user();
  user.roles.emplace_back(role);
  std::sort(user.roles.begin(), user.roles.end());
  holders_[std::string(role)].insert(user.name);
  RecordChanges changes;
  set_user(std::move(user), changes);
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::revoke_role(std::string_view name, std::string_view role) {
  if (state_.enabled && name == kRoot && role == kRoot) return error(EtcdError::invalid_auth_mgmt);
  const auto& found = state_.users.find(name);
  if (found == nullptr) return error(EtcdError::user_not_found);
  User user = found->user();
  if (std::erase(user.roles, role) == 0) return error(EtcdError::role_not_granted);
  holders_[std::string(role)].erase(user.name);
  RecordChanges changes;
  set_user(std::move(user), changes);
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::add_role(std::string_view name) {
  if (name.empty()) return error(EtcdError::role_empty);
  if (state_.roles.find(name) != nullptr) return error(EtcdError::role_already_exist);
  RecordChanges changes;
  set_role({.name = std::string(name), .permissions = {}}, changes);
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::delete_role(std::string_view name) {
  if (state_.enabled && name == kRoot) return error(EtcdError::invalid_auth_mgmt);
  if (state_.roles.find(name) == nullptr) return error(EtcdError::role_not_found);
  RecordChanges changes = {{RecordBucket::roles, std::string(name), std::nullopt}};
  state_.roles.erase(name);
  const auto holders = holders_.extract(std::string(name));
  if (!holders.empty()) {
    for (const std::string& holder : holders.mapped()) {
      User user = state_.users.find(holder)->user();
      std::erase(user.roles, name);
      set_user(std::move(user), changes);
    }
  }
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::grant_permission(std::string_view name, const Permission* permission,
                                                          Ranges accepted) {
  if (permission == nullptr) return error(EtcdError::permission_not_given);
  if (accepted == Ranges::valid && !is_valid_range(permission->key, permission->range_end))
    return error(EtcdError::invalid_auth_mgmt);
  const auto& found = state_.roles.find(name);
  if (found == nullptr) return error(EtcdError::role_not_found);
  Role role = found->role();
  const auto first = std::ranges::lower_bound(role.permissions, permission->key, {}, &Permission::key);
  // Like etcd, compares only the first permission of the same key. The role may thus get a range twice, which matters
  // when the type is changed.
  if (first != role.permissions.end() && first->key == permission->key && first->range_end == permission->range_end)
    first->type = permission->type;
  else
    insert_like_go(role.permissions, *permission);
  RecordChanges changes;
  set_role(std::move(role), changes);
  return commit(std::move(changes));
}

absl::StatusOr<RecordChanges> AuthStore::revoke_permission(std::string_view name, std::string_view key,
                                                           std::string_view range_end) {
  const auto& found = state_.roles.find(name);
  if (found == nullptr) return error(EtcdError::role_not_found);
  Role role = found->role();
  const size_t removed = std::erase_if(role.permissions, [&](const Permission& permission) {
    return permission.key == key && permission.range_end == range_end;
  });
  if (removed == 0) return error(EtcdError::permission_not_granted);
  RecordChanges changes;
  set_role(std::move(role), changes);
  return commit(std::move(changes));
}

}  // namespace holdfast::auth
