// Refuses changes of users and roles that would succeed without doing what they say. Apply can't correct them, because etcd
// members would then differ.
#pragma once

#include <string_view>

#include "api/command.h"
#include "auth/auth_store.h"

namespace holdfast::server {

// True for the commands that check_auth_change() may refuse. It needs the current state for them.
inline bool may_be_ineffective(api::Command command) {
  return command == api::Command::auth_role_grant_permission || command == api::Command::auth_user_change_password;
}

// Returns OK for a caller who isn't an administrator, so that the error of apply reveals nothing. Thread-safe.
absl::Status check_auth_change(const auth::AuthStore& store, const auth::Caller& caller, api::Command command,
                               std::string_view request);

}  // namespace holdfast::server
