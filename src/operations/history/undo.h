// undo() reverts keys or a Kubernetes namespace to an earlier state. It prints the changes, asks for confirmation, and
// makes them with ordinary transactions.
#pragma once

#include <string>

#include "history/key_selection.h"
#include "history/keys_at_revision.h"
#include "kubernetes/object_keys.h"

namespace holdfast::history {

// The flags of `holdfastctl undo`.
struct UndoOptions {
  KeySelection selection = {};
  std::string name_space = {}, root = kubernetes::kDefaultEtcdPrefix;
  bool yes = false, dry_run = false, only_deleted = false, deletes_new = false, detaches = false;

  // Returns InvalidArgument for contradicting options. Everything else needs valid ones.
  absl::Status check() const;
  // Returns a key that the user must be allowed to read anyway.
  std::string first_key() const;
};

// `past` must have gone back to the wanted state. Fails unless everything was reverted.
absl::Status undo(const PastSources& sources, KeysAtRevision& past, const UndoOptions& options);

}  // namespace holdfast::history
