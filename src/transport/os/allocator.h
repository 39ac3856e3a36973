// These functions query the memory allocator for statistics and heap samples, and release its free pages. The server is
// linked with jemalloc (docs/decisions/0078); other binaries and sanitizer builds fall back to the C library.
// Thread-safe.
#pragma once

#include <cstdint>
#include <iosfwd>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "os/profile.h"

namespace holdfast::os {

struct HeapUsage {
  uint64_t allocated_bytes = 0;  // in use by the application
  uint64_t obtained_bytes = 0;   // from the system, including the allocated ones
  // Free space in pages that are partly in use. It can serve only allocations of a similar size. 0 without jemalloc.
  uint64_t fragmented_bytes = 0;
};
HeapUsage read_heap_usage();

// Returns all free pages to the system. Takes about 0.1 ms a megabyte.
void release_free_pages();
// Returns the pages that have been free for some seconds. Call it regularly, because jemalloc does it by itself only
// for threads that allocate.
void release_old_free_pages();
// Makes the allocator keep no free pages, which costs page faults. Call it before other threads exist.
void release_pages_at_once();

// From now on, records the stack of about one allocation for every 512 KiB allocated. Returns Unimplemented if the
// allocator can't.
absl::Status start_heap_sampling();
// Estimates from these samples where the memory in use was allocated. Blocks for some milliseconds.
absl::StatusOr<Profile> read_heap_profile();
// Converts the text of jemalloc's prof.dump. Skips malformed samples.
Profile parse_heap_dump(std::istream& dump);

}  // namespace holdfast::os
