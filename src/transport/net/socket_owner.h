// Finds out which local account is at the other end of a connection. Any thread.
#pragma once

#include <sys/types.h>

#include <optional>

#include "absl/status/statusor.h"

namespace holdfast::net {

// Returns the owner of the client's socket, if `socket` was accepted on a Unix socket or a loopback address, and nothing
// for other addresses. Fails if the client has closed its socket, or if the kernel doesn't tell.
absl::StatusOr<std::optional<uid_t>> local_client_of(int socket);

}  // namespace holdfast::net
