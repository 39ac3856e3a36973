// Declares the command `certs`, which creates and renews a cluster's certificates (docs/certificates.md).
#pragma once

#include "apps/offline/console.h"
#include "cli/command_tree.h"

namespace holdfast::utl {

// `console` must outlive the command.
cli::Command certs_command(Console& console);

}  // namespace holdfast::utl
