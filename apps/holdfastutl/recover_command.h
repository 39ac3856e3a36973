// Implements `recover DIR...`: makes a new cluster of one member from the data directories that are left of a cluster
// without a majority. It prints what is kept and what is lost, and asks before it creates the cluster. The old
// directories are only read.
#pragma once

#include "cli/command_tree.h"

namespace holdfast::utl {

cli::Command recover_command();

}  // namespace holdfast::utl
