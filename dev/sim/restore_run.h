// Simulates disaster recovery: empty members start with --restore-from-backup and lose power at random disk operations.
#pragma once

#include "sim/simulated_backup.h"
#include "sim/simulation.h"

namespace holdfast::sim {

// The run begins at the virtual time `start`. At its end, every member must serve keys with this digest_of_keys().
SimReport simulate_restore(const SimOptions& options, const SimulatedBackup& backup, env::Instant start,
                           uint32_t digest);

}  // namespace holdfast::sim
