// commit_undo() makes the writes of `holdfastctl undo`, in order and in as few transactions as fit.
#pragma once

#include <span>

#include "apps/holdfastctl/namespace_plan.h"
#include "apps/holdfastctl/session.h"

namespace holdfast::ctl {

// Returns the number of keys that were left as they are, after printing each. Other errors throw cli::Exit, with the
// advice to run the command again with `resume_flags`.
size_t commit_undo(CommandContext& session, std::span<const UndoWrite> writes, const std::string& resume_flags);

}  // namespace holdfast::ctl
