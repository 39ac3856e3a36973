// describe_security() summarizes a member's TLS and authentication settings in one line: what is protected and what is
// open. The summary is shown at startup, by `holdfast check` and by `holdfastctl doctor`.
#pragma once

#include <cstdint>
#include <string>

#include "config/config.h"
#include "env/file_system.h"

namespace holdfast::app {

enum class UsersAndRoles : uint8_t { unknown, off, on, administrator_without_password };

struct SecuritySummary {
  std::string text;         // "protected: ...; open: ..."
  bool is_exposed = false;  // an unauthenticated remote client may be able to access the data
};
// Reads the files of the trusted CAs.
SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users, env::FileSystem& files);

}  // namespace holdfast::app
