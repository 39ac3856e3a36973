// Runs one simulation of the LMDB engine alone, and compares it with a model (docs/decisions/0099). It mixes commits,
// readers, defragmentations and replacements with full disks, power cuts and flipped bits in meta pages.
//
// In a cluster simulation, a member with such a fault may exit or fetch a peer's database, and the run still passes.
// Here the engine itself must cope: a delete must commit on a full disk, and one intact meta page must be enough.
// At the end, it writes to copies of the file with other corruption, which must not make LMDB abort.
#pragma once

#include "sim/simulation.h"

namespace holdfast::sim {

// Uses only the seed and `trace` of the options.
SimReport simulate_engine(const SimOptions& options);

}  // namespace holdfast::sim
