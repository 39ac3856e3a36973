// The flags and the output of the commands that read a snapshot file: `snapshot status`, `snapshot restore` and `hashkv`.
#pragma once

#include <vector>

#include "apps/offline/console.h"
#include "cli/command_tree.h"
#include "offline/snapshot_restore.h"
#include "recovery/snapshot_file.h"

namespace holdfast::utl {

std::vector<Value> values_of(const recovery::HashKv& hash);
std::vector<Value> values_of(const recovery::SnapshotStatus& status);

// The defaults depend on the name under which the program runs.
cli::Command restore_command(std::string_view program);
// The flags for the new member's name, WAL directory and cluster.
std::vector<cli::Flag> new_member_flags(offline::RestoreOptions& options);

}  // namespace holdfast::utl
