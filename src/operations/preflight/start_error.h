// start_error() adds the reason to a file error at startup: systemd's sandbox, or a data directory that belongs to
// another user, as after a restore as root. It marks the error as permanent if a restart can't help.
#pragma once

#include "absl/status/status.h"
#include "config/config.h"

namespace holdfast::preflight {

absl::Status start_error(const absl::Status& status, const config::ServerConfig& config);

}  // namespace holdfast::preflight
