// Implements `recover DIR...`: disaster recovery after quorum loss. Creates a single-member cluster from the surviving
// data directories, which it only reads. It first prints what is kept and what is lost, and prompts for confirmation.
#pragma once

#include "cli/command_tree.h"

namespace holdfast::utl {

cli::Command recover_command();

}  // namespace holdfast::utl
