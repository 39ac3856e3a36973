// Permissions decides what a user may do (etcd auth.AuthStore; AUT-*). The request path consults it before a request is
// proposed or a read is served, and apply consults it again for each Raft log entry. AllowAll is used while auth is
// off. Caller is the verified user behind a request.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::auth {

// The verified user behind a request, from a token or certificate (etcd auth.AuthInfo). Empty if auth is off.
struct Caller {
  std::string username;
  // Revision of the auth store at which the user was identified.
  uint64_t revision = 0;
  bool is_from_certificate = false;  // not stored in the Raft log
};

// Roles whose names grant rights on Holdfast members; see api/routes.h. Apply must never check them, because etcd
// members would decide differently.
inline constexpr std::string_view kMonitorRole = "holdfast:monitor", kBackupRole = "holdfast:backup";

enum class Access : uint8_t { read, write };

// Thread-safe. The functions that return a status return OK or one of these errors: auth_old_revision,
// permission_denied, user_empty.
class Permissions {
 public:
  virtual ~Permissions() = default;

  virtual absl::Status require_user(const Caller& caller) const = 0;   // any existing user
  virtual absl::Status require_admin(const Caller& caller) const = 0;  // a user with the root role (IsAdminPermitted)
  // A user with `role` or with the root role.
  virtual absl::Status require_role(const Caller& caller, std::string_view role) const { return require_admin(caller); }

  // Permissions for the keys in [key, end), or for one key if `end` is empty.
  virtual absl::Status may_range(const Caller& caller, std::string_view key, std::string_view end) const = 0;
  virtual absl::Status may_put(const Caller& caller, std::string_view key) const = 0;
  virtual absl::Status may_delete(const Caller& caller, std::string_view key, std::string_view end) const = 0;
  // For a permitted `key`, returns a greater key such that all keys in between are permitted too; "" if all greater
  // ones are. This lets a caller that checks many sorted keys skip ahead. The default implementation returns the key
  // directly after `key`.
  virtual std::string permitted_until(Access access, const Caller& caller, std::string_view key) const {
    return std::string(key) + '\0';
  }

  // Current revision of the auth store. Each change of a user, role or permission increases it.
  virtual uint64_t revision() const = 0;
  // Returns an estimate of the memory that all users and roles occupy.
  virtual size_t memory_bytes() const { return 0; }

  // Returns auth_old_revision if revision() is no longer `expected`. A read calls it when it has finished, because the
  // permissions may have changed meanwhile (KV-14).
  absl::Status check_revision(uint64_t expected) const;
  // Returns auth_old_revision if the auth store has changed since `caller` was identified. OK for an empty Caller.
  absl::Status check_revision(const Caller& caller) const {
    return caller.revision == 0 ? absl::OkStatus() : check_revision(caller.revision);
  }
};

class AllowAll : public Permissions {
 public:
  absl::Status require_user(const Caller&) const override { return absl::OkStatus(); }
  absl::Status require_admin(const Caller&) const override { return absl::OkStatus(); }
  absl::Status may_range(const Caller&, std::string_view, std::string_view) const override { return absl::OkStatus(); }
  absl::Status may_put(const Caller&, std::string_view) const override { return absl::OkStatus(); }
  absl::Status may_delete(const Caller&, std::string_view, std::string_view) const override { return absl::OkStatus(); }
  uint64_t revision() const override { return 0; }
};

}  // namespace holdfast::auth
