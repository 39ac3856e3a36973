// describe_security() summarizes a member's TLS and authentication settings in one line: what is protected and what is
// open. The summary is shown at startup, by `holdfast check` and by `holdfastctl doctor`.
#pragma once

#include <cstdint>
#include <string>

#include "config/config.h"
#include "env/file_system.h"

namespace holdfast::app {

// Whether authentication (`auth enable`) is on. `administrator_without_password` means that it is on, but that an
// administrator has no password.
enum class UsersAndRoles : uint8_t { unknown, off, on, administrator_without_password };

struct SecuritySummary {
  std::string text;         // "protected: ...; open: ..."
  bool is_exposed = false;  // an unauthenticated remote client may be able to access the data
};
// Builds the summary. Uses `files` to read the trusted CA files that `config` names.
SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users, env::FileSystem& files);

}  // namespace holdfast::app
