// commit_undo() makes the writes of `holdfastctl undo`, in order and in as few transactions as fit.
#pragma once

#include <optional>
#include <span>
#include <string>

#include "history/past_sources.h"
#include "mvcc/key_value.h"

namespace holdfast::history {

struct UndoWrite {
  // What happens if the key has changed since `seen`.
  enum class OnConflict : uint8_t {
    report,     // it is left as it is, and printed
    ignore,     // it is left as it is
    overwrite,  // it is written anyway
    stop        // the undo fails
  };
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

// Returns the number of keys that were left as they are, after printing each. Other errors carry the
// advice to run the command again with `resume_flags`.
absl::StatusOr<size_t> commit_undo(LiveCluster& cluster, env::Dialog& dialog, std::span<const UndoWrite> writes,
                                   const std::string& resume_flags);

}  // namespace holdfast::history
