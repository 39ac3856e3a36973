#include "os/allocator.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstdio>
#include <fstream>
#include <sstream>

#include "fmt/format.h"
#include "os/posix_file_system.h"

// jemalloc's control function, or null if the binary isn't linked with jemalloc.
extern "C" [[gnu::weak]] int mallctl(const char* name, void* old_value, size_t* old_size, void* value, size_t size);
// In a static binary, these would link the C library's malloc in addition to jemalloc.
#pragma weak mallinfo2
#pragma weak malloc_trim

namespace holdfast::os {

namespace {

bool has_jemalloc() { return mallctl != nullptr; }

template <class T>
bool set_control(const char* name, T value) {
  return has_jemalloc() && mallctl(name, nullptr, nullptr, &value, sizeof value) == 0;
}

size_t read_statistic(const char* name) {
  size_t value = 0, size = sizeof value;
  return mallctl(name, &value, &size, nullptr, 0) == 0 ? value : 0;
}

void command_all_arenas(std::string_view command) {
  constexpr int kAllArenas = 4096;  // MALLCTL_ARENAS_ALL
  mallctl(fmt::format("arena.{}.{}", kAllArenas, command).c_str(), nullptr, nullptr, nullptr, 0);
}

absl::Status no_heap_profiles() {
  return absl::UnimplementedError("heap profiles need /proc and a jemalloc that samples, as Debian's does on amd64");
}

}  // namespace

// The dump starts with "heap_v2/PERIOD". Each line "@ ADDRESS..." is followed by "t*: OBJECTS: BYTES".
Profile parse_heap_dump(std::istream& dump) {
  Profile profile{.sample_types = {{"inuse_objects", "count"}, {"inuse_space", "bytes"}},
                  .period_type = {"space", "bytes"},
                  .hides_allocator = true};
  std::string line;
  std::getline(dump, line, '/');
  dump >> profile.period;
  while (std::getline(dump, line)) {
    if (!line.starts_with("@")) continue;
    Profile::Stack stack;
    std::istringstream addresses(line.substr(1));
    for (uintptr_t address = 0; addresses >> std::hex >> address;) stack.push_back(address - 1);
    double objects = 0, bytes = 0;
    std::getline(dump, line);
    if (std::sscanf(line.c_str(), " t*: %lf: %lf", &objects, &bytes) != 2 || objects == 0 || bytes == 0) continue;
    const double sampled_share = -std::expm1(-bytes / objects / static_cast<double>(profile.period));
    profile.samples[stack] = {std::llround(objects / sampled_share), std::llround(bytes / sampled_share)};
  }
  return profile;
}

HeapUsage read_heap_usage() {
  // A new epoch refreshes jemalloc's statistics.
  if (set_control("epoch", uint64_t{1})) {
    const uint64_t allocated = read_statistic("stats.allocated"), active = read_statistic("stats.active");
    // Another thread may begin a new epoch between the reads.
    return {allocated, read_statistic("stats.resident"), std::max(active, allocated) - allocated};
  }
  const struct mallinfo2 heap = mallinfo2();
  return {heap.uordblks + heap.hblkhd, heap.arena + heap.hblkhd};
}

void release_free_pages() {
  if (has_jemalloc())
    command_all_arenas("purge");
  else
    malloc_trim(0);
}

void release_old_free_pages() {
  if (has_jemalloc()) command_all_arenas("decay");
}

void release_pages_at_once() {
  set_control("arenas.dirty_decay_ms", ssize_t{0});
  set_control("arena.0.dirty_decay_ms", ssize_t{0});
}

absl::Status start_heap_sampling() { return set_control("prof.active", true) ? absl::OkStatus() : no_heap_profiles(); }

absl::StatusOr<Profile> read_heap_profile() {
  // jemalloc writes only to a path, and a container may have no writable directory.
  const int descriptor = memfd_create("heap-profile", MFD_CLOEXEC);
  if (descriptor < 0) return errno_status(errno, "memfd_create", "heap-profile");
  const std::string path = fmt::format("/proc/self/fd/{}", descriptor);
  const bool dumped = set_control("prof.dump", path.c_str());
  std::ifstream dump(path);
  ::close(descriptor);
  if (!dumped || !dump) return no_heap_profiles();
  return parse_heap_dump(dump);
}

}  // namespace holdfast::os
