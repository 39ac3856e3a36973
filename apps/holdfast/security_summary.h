// describe_security() says in one line what a member's settings protect and what they leave open. The start,
// `holdfast check` and doctor show it.
#pragma once

#include <cstdint>
#include <string>

#include "config/config.h"
#include "env/file_system.h"

namespace holdfast::app {

enum class UsersAndRoles : uint8_t { unknown, off, on, administrator_without_password };

struct SecuritySummary {
  std::string text;         // "protected: ...; open: ..."
  bool is_exposed = false;  // a stranger on another machine may get at the data
};
// Reads the files of the trusted CAs.
SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users, env::FileSystem& files);

}  // namespace holdfast::app
