// Declares the command `recover`, which creates a new cluster after quorum loss.
#pragma once

#include "cli/command_tree.h"

namespace holdfast::utl {

cli::Command recover_command();

}  // namespace holdfast::utl
