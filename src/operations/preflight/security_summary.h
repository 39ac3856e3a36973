// describe_security() summarizes a member's TLS and authentication settings in one line: what is protected and what is
// open. The summary is shown at startup, by `holdfast check` and by `holdfastctl doctor`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "cluster/finding.h"
#include "config/config.h"
#include "settings/loaded_tls.h"

namespace holdfast::preflight {

// Whether authentication (`auth enable`) is on. `administrator_without_password` means that it is on, but that an
// administrator has no password.
enum class UsersAndRoles : uint8_t { unknown, off, on, administrator_without_password };

struct SecuritySummary {
  std::string text;         // "Client TLS: mutual; Peer TLS: off; ...", which doctor splits into a table
  bool is_exposed = false;  // an unauthenticated remote client may be able to access the data
};
SecuritySummary describe_security(const config::ServerConfig& config, UsersAndRoles users,
                                  const settings::LoadedTls& loaded);

// For a member with auth on: returns a finding if others than members can use the peer port, even only local accounts.
std::optional<cluster::Finding> check_peer_port(const config::ServerConfig& config, const settings::LoadedTls& loaded);

}  // namespace holdfast::preflight
