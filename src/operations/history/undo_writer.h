// commit_undo() makes the writes of `holdfastctl undo`, in order and in as few transactions as fit.
#pragma once

#include <optional>
#include <span>
#include <string>

#include "apps/holdfastctl/session.h"
#include "mvcc/key_value.h"

namespace holdfast::ctl {

struct UndoWrite {
  enum class OnConflict : uint8_t { report, ignore, overwrite, stop };
  std::string action;  // as it is shown
  std::string key;
  std::optional<std::string> value;  // empty: delete
  LeaseId lease = {};
  Revision seen = {};     // the key's mod_revision when the write was planned
  Revision created = {};  // its create_revision in the past
  OnConflict on_conflict = OnConflict::report;
  int stage = 0;                // watchers get time to see one stage before the next begins
  bool joins_previous = false;  // in one transaction, if they fit
};

// Returns the number of keys that were left as they are, after printing each. Other errors throw cli::Exit, with the
// advice to run the command again with `resume_flags`.
size_t commit_undo(CommandContext& session, std::span<const UndoWrite> writes, const std::string& resume_flags);

}  // namespace holdfast::ctl
