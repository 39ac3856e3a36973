// Simulates a power failure during a test's disk operations.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "sim/sim_disk.h"

namespace holdfast::wal {

// Runs `body` and lets the power fail after `operations` disk operations: neither the next one nor anything after it
// happens. The caller must then call the disk's crash() or end_process() to decide what is lost.
template <class Body>
void run_until_power_fails(sim::SimDisk& disk, uint64_t operations, Body body) {
  struct PowerLoss {};
  // The disk calls a copy of the hook, so the counter must be outside of it.
  uint64_t left = operations;
  disk.set_hook([&left](const sim::DiskOperation&) {
    if (left == 0) throw PowerLoss();
    --left;
    return absl::OkStatus();
  });
  try {
    body();
  } catch (const PowerLoss&) {
  }
  disk.set_hook({});
}

}  // namespace holdfast::wal
