// These functions decide which data the injected corruption may have left without a copy. They use the disks' own
// record of that corruption, and none of the code that salvages or repairs data. They don't influence the run.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "sim/excuses.h"
#include "sim/machine.h"

namespace holdfast::sim {

// True if the machine's database and the durable part of its WAL pass verification.
bool has_intact_files(Machine& machine);

// Removes the corruption of the WAL and the database from the disk's record if the member has repaired all of it.
// Returns false if it hasn't. A verification that overlooks something can thus only make the checks stricter.
bool forget_repaired_damage(Machine& machine);

bool has_damaged_database(Machine& machine);
// True if the last records of the WAL are corrupt, so that the member can't know what it has promised.
bool has_damaged_wal_end(Machine& machine);

// Returns the members according to the machine that has applied the most, or null.
const membership::RaftCluster* newest_cluster(const std::vector<std::unique_ptr<Machine>>& machines);

// Names what `machine` has lost and no other member is known to have. If there is nothing, it must repair itself.
std::optional<Excuse> find_loss(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines,
                                const Machine* without = nullptr);
// True if a member would have such a loss if `without` were gone. It may be null.
bool is_anything_lost(const std::vector<std::unique_ptr<Machine>>& machines, const Machine* without);

}  // namespace holdfast::sim
