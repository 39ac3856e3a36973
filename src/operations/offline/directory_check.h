// check_directory() implements `holdfastutl check`: it prints whether a member can start in a Holdfast or etcd data
// directory, and what is corrupt. It changes nothing.
#pragma once

#include "recovery/data_dir.h"

namespace holdfast::offline {

// Returns an error if startup would fail, or need a repair.
absl::Status check_directory(const recovery::ToolEnvironment& tool, const recovery::DataDir& dir);

}  // namespace holdfast::offline
