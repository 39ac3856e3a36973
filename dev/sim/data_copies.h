// These functions inspect the disks of a simulated cluster, to decide whether it should have repaired its corruption.
// They read clones of the disks, so they don't influence the run.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "sim/machine.h"

namespace holdfast::sim {

// True if the machine's database and the durable part of its WAL pass verification.
bool has_intact_files(Machine& machine);

// Names data that a member needs and that no disk has an intact copy of. Returns "" if there is none.
std::string find_lost_data(const std::vector<std::unique_ptr<Machine>>& machines);

// True if the machine's data, or the member list with which it started, names a machine that is serving.
bool knows_running_peer(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines);

}  // namespace holdfast::sim
