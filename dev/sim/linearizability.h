// Checks that a history of client operations is linearizable: there must be an order of all operations that respects
// real time and in which the model (kv_model.h) gives the same responses.
//
// The general problem is NP-complete, but etcd's responses contain the store's revision, and each change creates
// exactly one. So the position of every acknowledged change is known, and each read lies between two revisions. What
// remains is to find which operations of unknown outcome created the revisions that no client saw acknowledged (gaps).
// This is a depth-first search over the gaps that remembers failed states. Responses with a pair of a gap's revision
// tell what the gap wrote; responses with an older pair rule writes out.
//
// Serializable reads must show the state of the revision that they return, which must have existed when they returned.
// Reads of a past revision must show that revision. Compactions aren't part of the order. They are checked separately:
// a read must fail if its revision was compacted before, and only then.
//
// search_linearization() is a brute-force search for small histories, with which tests verify the checker.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "sim/checkers.h"

namespace holdfast::sim {

struct LinearizabilityLimits {
  uint64_t states_max = 2'000'000;  // the search gives up after this many states
};

// Changes by revision, as read from a member's store. Revisions may be missing.
using ChangesByRevision = std::map<int64_t, std::vector<WatchEvent>>;

// Checks a history that begins at revision 1 and includes every client that changed the store. With `changes`, the
// order must also agree with them. This is stricter and much faster, because they tell what the gaps wrote.
Verdict check_linearizable(const History& history, const LinearizabilityLimits& limits = {},
                           const ChangesByRevision& changes = {});

// Searches for a linearization by trying every order that real time allows (Wing & Gong, with Lowe's cache of visited
// states, as in Porcupine). It doesn't use revisions, so tests use it to verify linearizability.h. It takes exponential
// time: use it only for small histories of changes and current reads. Accepts up to 64 operations. Ignores serializable
// reads, reads of past revisions and compactions.
Verdict search_linearization(const History& history);

}  // namespace holdfast::sim
