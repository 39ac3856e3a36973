// These functions let the real LMDB run on a SimDisk (docs/decisions/0099). The simulator links a copy of LMDB's static
// library in which the system calls for files are renamed to the functions in simulated_lmdb.cc.
//
// LMDB opens its files on the SimDisk on which this thread most recently opened a file. The backend always opens one
// before it calls LMDB.
#pragma once

#include <cstdint>

namespace holdfast::sim {

// Returns how many reads of a database this thread has begun, apart from the first of each reader.
uint64_t database_reads();

}  // namespace holdfast::sim
