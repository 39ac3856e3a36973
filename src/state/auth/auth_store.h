// AuthStore manages users, roles and permissions, and checks each access (AUT-01..20; etcd auth/store.go). It is a
// state machine without threads or I/O: the caller stores the records that each change returns.
//
// Only the apply owner (the executor that applies committed entries) changes it. All functions of Permissions, and
// state(), may be called on any thread.
//
// RolePermissions and UserPermissions hold the keys that a role or user may read and write, as sorted ranges
// (KeyRanges). SharedMap is a copy-on-write map from names to immutable values. AuthState is an immutable snapshot of
// all users and roles. The file also defines User, Role and Permission, and encodes and parses their stored records.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "absl/hash/hash.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/published.h"

namespace holdfast::auth {

// The stored forms of users and roles (BKT-06; etcd authpb.User, authpb.Role), and changes of these records. Names,
// keys and values in the backend are equal to etcd's, byte for byte.

// The values are those of authpb.Permission.Type. A client can send others; they permit nothing.
inline constexpr int32_t kRead = 0;
inline constexpr int32_t kWrite = 1;
inline constexpr int32_t kReadWrite = 2;

// Permits one key if `range_end` is empty, all keys from `key` on if it is "\0", and otherwise [key, range_end).
struct Permission {
  int32_t type = kRead;
  std::string key;
  std::string range_end;
  bool operator==(const Permission&) const = default;
};

struct Role {
  std::string name;
  std::vector<Permission> permissions;  // sorted by key
  bool operator==(const Role&) const = default;
};

// Returns false for ranges that contain nothing. An empty key is no valid key.
bool is_valid_range(std::string_view key, std::string_view range_end);
// Whether AuthStore::grant_permission() accepts only ranges that pass is_valid_range(), or any range, as old etcd
// releases do.
enum class Ranges : uint8_t { valid, any };

struct User {
  std::string name;
  std::string password;            // bcrypt hash; empty if the user has no password
  std::vector<std::string> roles;  // sorted
  // Users created by etcd before 3.4 have no options.
  bool has_options = false;
  bool no_password = false;
  bool operator==(const User&) const = default;
};

std::string encode(const User& user);
std::string encode(const Role& role);
// Return nothing if the record is malformed. Unknown fields are skipped.
std::optional<User> parse_user(std::string_view record);
std::optional<Role> parse_role(std::string_view record);

enum class RecordBucket : uint8_t { auth, users, roles };
// Keys of the bucket `auth`. authEnabled is one byte, 0 or 1; authRevision is 8 bytes, big-endian.
inline constexpr std::string_view kEnabledKey = "authEnabled";
inline constexpr std::string_view kRevisionKey = "authRevision";

// The lower bits of the auth revision count the changes of users and roles. A restore raises the others, the epoch,
// which ends all JSON Web Tokens.
inline constexpr int kChangeBits = 24;
inline uint64_t epoch_of(uint64_t revision) { return revision >> kChangeBits; }
inline uint64_t changes_of(uint64_t revision) { return revision % (uint64_t{1} << kChangeBits); }
// `first` is the restored cluster's first revision of keys. It comes from a clock, so two restores of one file differ.
uint64_t revision_in_next_epoch(uint64_t revision, int64_t first);

struct AuthRecordChange {
  RecordBucket bucket = RecordBucket::auth;
  std::string key;
  std::optional<std::string> value;  // no value: erase the record
  bool operator==(const AuthRecordChange&) const = default;
};
using RecordChanges = std::vector<AuthRecordChange>;

// The records of the three buckets, as read from the backend.
struct AuthRecords {
  std::optional<std::string> enabled;
  std::optional<std::string> revision;
  std::vector<std::string> users;
  std::vector<std::string> roles;
};

// SharedMap is a map from names to immutable values. Copies are cheap, because they share their parts: a change copies
// only the part that contains the name, which is 1/256 of the map. T must have the functions name() and memory_bytes().
template <class T>
class SharedMap {
 public:
  using Value = std::shared_ptr<const T>;

  // Returns null if the map doesn't contain the name.
  const Value& find(std::string_view name) const {
    static const Value kNone;
    const size_t hash = hash_of(name);
    const auto& part = parts_[hash % kParts];
    if (part == nullptr) return kNone;
    for (auto place = place_of(*part, hash); place != part->end() && place->hash == hash; ++place)
      if (place->value->name() == name) return place->value;
    return kNone;
  }

  // Adds the value, or replaces the one of the same name.
  void set(Value value) {
    const size_t hash = hash_of(value->name());
    if (const Value& old = find(value->name())) memory_bytes_ -= old->memory_bytes();
    memory_bytes_ += value->memory_bytes();
    Part part = part_without(hash, value->name());
    part.insert(place_of(part, hash), {hash, std::move(value)});
    parts_[hash % kParts] = std::make_shared<const Part>(std::move(part));
  }

  void erase(std::string_view name) {
    const size_t hash = hash_of(name);
    if (const Value& old = find(name)) memory_bytes_ -= old->memory_bytes();
    parts_[hash % kParts] = std::make_shared<const Part>(part_without(hash, name));
  }

  size_t memory_bytes() const { return memory_bytes_; }  // of all values

  // Returns all values, sorted by name.
  std::vector<Value> sorted() const {
    std::vector<Value> values;
    for (const auto& part : parts_)
      if (part != nullptr)
        for (const Entry& entry : *part) values.push_back(entry.value);
    std::sort(values.begin(), values.end(), [](const Value& a, const Value& b) { return a->name() < b->name(); });
    return values;
  }

 private:
  struct Entry {
    size_t hash;
    Value value;
  };
  using Part = std::vector<Entry>;  // sorted by hash

  static constexpr size_t kParts = 256;
  static size_t hash_of(std::string_view name) { return absl::Hash<absl::string_view>()({name.data(), name.size()}); }
  static auto place_of(const Part& part, size_t hash) {
    return std::partition_point(part.begin(), part.end(), [hash](const Entry& entry) { return entry.hash < hash; });
  }
  Part part_without(size_t hash, std::string_view name) const {
    Part part = parts_[hash % kParts] == nullptr ? Part() : *parts_[hash % kParts];
    std::erase_if(part, [&](const Entry& entry) { return entry.hash == hash && entry.value->name() == name; });
    return part;
  }

  std::array<std::shared_ptr<const Part>, kParts> parts_;
  size_t memory_bytes_ = 0;
};

// The keys in [begin, end). An empty `end` means that the range has no end. An empty `begin` is above all keys, as in
// etcd, so that such a range contains nothing.
struct KeyRange {
  std::string_view begin;
  std::string_view end;
  bool operator==(const KeyRange&) const = default;
};

// KeyRanges is a set of keys, stored as sorted ranges with gaps between them (AUT-17). A lookup is one binary search.
// The ranges point into strings that the caller keeps alive.
class KeyRanges {
 public:
  KeyRanges() = default;
  // Merges ranges that overlap or touch.
  explicit KeyRanges(std::vector<KeyRange> ranges);

  // Returns the range that contains `key`, or null.
  const KeyRange* find(std::string_view key) const;
  const std::vector<KeyRange>& ranges() const { return ranges_; }

 private:
  std::vector<KeyRange> ranges_;
  std::vector<uint64_t> heads_;  // the first eight bytes of each range's begin, which decide most comparisons
};

inline constexpr std::string_view kRoot = "root";  // the name of the user and of the role

// RolePermissions and UserPermissions hold a role and a user, respectively, with the keys that they may read and write,
// ready for fast checks (etcd auth/range_perm_cache.go; AUT-17, AUT-20). Immutable; any thread.
class RolePermissions {
 public:
  explicit RolePermissions(Role role);
  RolePermissions(const RolePermissions&) = delete;
  RolePermissions& operator=(const RolePermissions&) = delete;

  const std::string& name() const { return role_.name; }
  const Role& role() const { return role_; }
  size_t memory_bytes() const;
  const KeyRanges& ranges(Access access) const { return access == Access::read ? readable_ : writable_; }

 private:
  const Role role_;
  KeyRanges readable_;  // point into role_
  KeyRanges writable_;
};

class UserPermissions {
 public:
  // `roles` are those of the user's roles that exist. They are shared with the map of roles and other users.
  UserPermissions(User user, std::vector<std::shared_ptr<const RolePermissions>> roles);
  UserPermissions(const UserPermissions&) = delete;
  UserPermissions& operator=(const UserPermissions&) = delete;

  const std::string& name() const { return user_.name; }
  const User& user() const { return user_; }
  size_t memory_bytes() const;  // without the roles
  bool has_root_role() const { return has_root_role_; }
  bool has_role(std::string_view role) const;
  // Returns the end of the permitted keys from `key` on, which is empty if there is none, or nothing if `key` isn't
  // permitted. It may stop at any point from `enough` on, unless that is empty.
  std::optional<std::string_view> permitted_until(Access access, std::string_view key, std::string_view enough) const;
  // Returns the ranges of all roles' permissions, unmerged and in etcd's order.
  std::vector<KeyRange> all_ranges(Access access) const;

 private:
  const User user_;
  const std::vector<std::shared_ptr<const RolePermissions>> roles_;
  const bool has_root_role_;
};

class ReversedRanges;

// All users and roles at one auth revision. Immutable once it is published.
struct AuthState {
  bool enabled = false;
  uint64_t revision = 0;
  SharedMap<UserPermissions> users;
  SharedMap<RolePermissions> roles;
  std::shared_ptr<ReversedRanges> reversed;  // shared by all states of a store

  // The permission checks of etcd, with its errors (AUT-18).
  absl::Status require_user(const Caller& caller) const;
  absl::Status require_admin(const Caller& caller) const;
  absl::Status may(Access access, const Caller& caller, std::string_view key, std::string_view end) const;
};

class AuthStore : public Permissions {
 public:
  AuthStore();

  // --- changes: apply owner only ---

  // Replaces everything by the stored records. Returns the record to write if there was no auth revision yet (AUT-04),
  // or DataLoss if a record is corrupt.
  absl::StatusOr<RecordChanges> load(const AuthRecords& records);

  // Each function returns the records to store, or etcd's error. An empty list means that nothing changed.
  absl::StatusOr<RecordChanges> enable();      // AUT-01
  RecordChanges disable();                     // AUT-02
  RecordChanges expire_tokens(int64_t first);  // see revision_in_next_epoch()
  // `password_hash` is a bcrypt hash. Pass std::nullopt if the request's hash isn't valid base64; the function then
  // returns no_password_user, but only after its other checks, as etcd does. Ignored for a user without password.
  absl::StatusOr<RecordChanges> add_user(std::string_view name, std::optional<std::string> password_hash,
                                         bool no_password);  // AUT-10
  // Calls `log_out` before others see the change, or a watcher that it ends could return with its old token.
  absl::StatusOr<RecordChanges> change_password(
      std::string_view name, std::optional<std::string> password_hash,
      absl::FunctionRef<void()> log_out = [] {});                                           // AUT-12
  absl::StatusOr<RecordChanges> delete_user(std::string_view name);                         // AUT-11
  absl::StatusOr<RecordChanges> grant_role(std::string_view user, std::string_view role);   // AUT-13
  absl::StatusOr<RecordChanges> revoke_role(std::string_view user, std::string_view role);  // AUT-13
  absl::StatusOr<RecordChanges> add_role(std::string_view name);                            // AUT-14
  absl::StatusOr<RecordChanges> delete_role(std::string_view name);                         // AUT-14
  // `permission` may be null, as in a request without one.
  absl::StatusOr<RecordChanges> grant_permission(std::string_view role, const Permission* permission,
                                                 Ranges accepted = Ranges::valid);  // AUT-15
  absl::StatusOr<RecordChanges> revoke_permission(std::string_view role, std::string_view key,
                                                  std::string_view range_end);  // AUT-15

  // `listener` gets the states before and after each change, once the new one is published.
  using Listener = std::function<void(std::shared_ptr<const AuthState>, std::shared_ptr<const AuthState>)>;
  void on_change(Listener listener) { listener_ = std::move(listener); }

  // --- any thread ---

  std::shared_ptr<const AuthState> state() const { return published_.load(); }
  bool enabled() const { return enabled_.load(); }
  // Returns the caller for proposals of the server itself, such as the revocation of an expired lease.
  Caller root() const { return enabled() ? Caller{std::string(kRoot), revision()} : Caller(); }

  absl::Status require_user(const Caller& caller) const override;
  absl::Status require_admin(const Caller& caller) const override;
  absl::Status require_role(const Caller& caller, std::string_view role) const override;
  absl::Status may_range(const Caller& caller, std::string_view key, std::string_view end) const override;
  absl::Status may_put(const Caller& caller, std::string_view key) const override;
  absl::Status may_delete(const Caller& caller, std::string_view key, std::string_view end) const override;
  std::string permitted_until(Access access, const Caller& caller, std::string_view key) const override;
  uint64_t revision() const override { return revision_.load(); }
  size_t memory_bytes() const override;

 private:
  void publish();
  void set_user(User user, RecordChanges& changes);
  void set_role(Role role, RecordChanges& changes);
  std::shared_ptr<const UserPermissions> permissions_of(User user) const;
  // Raises the auth revision and publishes the new state.
  RecordChanges commit(RecordChanges changes);

  AuthState state_;
  Listener listener_;
  // The users who have a role, by the role's name.
  absl::flat_hash_map<std::string, absl::btree_set<std::string>> holders_;

  Published<const AuthState> published_;
  // Copies of the published state's fields. While auth is off, a check reads only `enabled_`.
  std::atomic<bool> enabled_ = false;
  std::atomic<uint64_t> revision_ = 0;
};

}  // namespace holdfast::auth
