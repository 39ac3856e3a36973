// AuthPrecheck checks the caller of a write, and in some cases its key permissions, before the write is proposed. etcd
// appends unauthorized writes to every member's WAL, and rejects them only when it applies them.
//
// Key permissions are checked for large requests, and for all requests while consensus::PrefixGate may refuse writes.
// Without that check, a forbidden write would use up the prefix's share of write throughput, and its error would reveal
// whether the key exists or how full the prefix is. Thread-safe.
#pragma once

#include <atomic>
#include <string_view>

#include "api/command.h"
#include "apply/alarm_store.h"
#include "auth/auth_store.h"

namespace holdfast::server {

class AuthPrecheck {
 public:
  AuthPrecheck(const auth::AuthStore& auth, const apply::AlarmStore& alarms) : auth_(auth), alarms_(alarms) {}

  // Returns OK if the serialized `request` may be proposed. Otherwise returns the error that applying it would give,
  // judging by this member's state, which may lag.
  absl::Status check(const auth::Caller& caller, api::Command command, std::string_view request) const;
  // Like check() for a Put of `key`, without parsing it again. Only the key's size counts: values aren't indexed.
  bool allows_put(const auth::Caller& caller, std::string_view key) const {
    return !is_unauthenticated(caller) && (!checks_permissions(key.size()) || auth_.may_put(caller, key).ok());
  }
  const auth::AuthStore& permissions() const { return auth_; }

  // Turns the check of key permissions on or off for small requests. Large ones are always checked.
  void set_checks_permissions(bool checks) { checks_permissions_ = checks; }

 private:
  // A request can need 30 times its size in the key index. A larger request than this may therefore be refused even
  // with ample room.
  static constexpr size_t kUncheckedBytesMax = 8 << 10;

  bool checks_permissions(size_t bytes) const { return checks_permissions_ || bytes > kUncheckedBytesMax; }
  bool is_unauthenticated(const auth::Caller& caller) const {
    return auth_.enabled() && !auth_.require_user(caller).ok();
  }
  absl::Status check_caller(const auth::Caller& caller, api::Command command, std::string_view request) const;

  const auth::AuthStore& auth_;
  const apply::AlarmStore& alarms_;
  std::atomic<bool> checks_permissions_ = false;
};

}  // namespace holdfast::server
