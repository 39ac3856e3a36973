#include "os/resources.h"

#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "os/mounts.h"

namespace holdfast::os {

namespace {

size_t cpus_in_affinity_mask() {
  std::vector<cpu_set_t> mask(8);  // 8,192 CPUs, the most that Linux supports
  const size_t bytes = mask.size() * sizeof(cpu_set_t);
  return sched_getaffinity(0, bytes, mask.data()) == 0 ? CPU_COUNT_S(bytes, mask.data()) : 1;
}

bool names(const std::string& list, const std::string& controller) {
  return ("," + list + ",").find("," + controller + ",") != std::string::npos;
}

struct Cgroup {
  std::string controller;
  bool version_1 = false;
  std::string path;  // from the root of the hierarchy, without a final slash
};

// Lines of /proc/self/cgroup are "ID:CONTROLLERS:PATH". Version 2 has the ID 0, and has a controller only if no
// hierarchy of version 1 does.
std::optional<Cgroup> find_cgroup(const std::string& root, const std::string& controller) {
  std::optional<Cgroup> found;
  std::ifstream file(root + "/proc/self/cgroup");
  for (std::string line; std::getline(file, line);) {
    const std::vector<std::string> fields = absl::StrSplit(line, absl::MaxSplits(':', 2));
    if (fields.size() != 3) continue;
    const std::string path = fields[2] == "/" ? "" : fields[2];
    if (names(fields[1], controller)) return Cgroup{controller, true, path};
    if (fields[0] == "0") found = Cgroup{controller, false, path};
  }
  return found;
}

// Returns the directories of the cgroup and of its ancestors, as far as they are mounted.
std::vector<std::string> cgroup_directories(const std::string& root, const Cgroup& cgroup) {
  std::vector<std::string> directories;
  for (const Mount& mount : read_mounts(root)) {
    if (cgroup.version_1 ? mount.type != "cgroup" || !names(mount.options, cgroup.controller) : mount.type != "cgroup2")
      continue;
    if (!(cgroup.path + "/").starts_with(mount.subtree + "/")) continue;
    directories.push_back(root + mount.path);
    for (const auto name : absl::StrSplit(cgroup.path.substr(mount.subtree.size()), '/', absl::SkipEmpty()))
      directories.push_back(directories.back() + "/" + std::string(name));
  }
  return directories;
}

// A quota of "max" (version 2) or -1 (version 1) means none.
std::optional<size_t> quota_in(const std::string& directory, bool version_1) {
  int64_t quota = 0, period = 0;
  if (version_1) {
    std::ifstream(directory + "/cpu.cfs_quota_us") >> quota;
    std::ifstream(directory + "/cpu.cfs_period_us") >> period;
  } else {
    std::ifstream(directory + "/cpu.max") >> quota >> period;
  }
  if (quota <= 0 || period <= 0) return std::nullopt;
  return (quota - 1) / period + 1;
}

}  // namespace

std::optional<size_t> cgroup_cpu_quota(const std::string& root) {
  const std::optional<Cgroup> cgroup = find_cgroup(root, "cpu");
  if (!cgroup) return std::nullopt;
  std::optional<size_t> lowest;
  for (const std::string& directory : cgroup_directories(root, *cgroup))
    if (const auto quota = quota_in(directory, cgroup->version_1)) lowest = std::min(*quota, lowest.value_or(*quota));
  return lowest;
}

size_t available_cpus() {
  const char* setting = std::getenv("GOMAXPROCS");
  if (int32_t cpus = 0; setting != nullptr && absl::SimpleAtoi(setting, &cpus) && cpus > 0) return cpus;
  return std::min(cpus_in_affinity_mask(), cgroup_cpu_quota().value_or(SIZE_MAX));
}

std::optional<uint64_t> cgroup_memory_limit(const std::string& root) {
  const std::optional<Cgroup> cgroup = find_cgroup(root, "memory");
  if (!cgroup) return std::nullopt;
  std::optional<uint64_t> lowest;
  for (const std::string& directory : cgroup_directories(root, *cgroup)) {
    // Above memory.high, the kernel stalls the process.
    for (const char* name : {cgroup->version_1 ? "/memory.limit_in_bytes" : "/memory.max", "/memory.high"}) {
      uint64_t bytes = 0;  // stays 0 for "max"
      std::ifstream(directory + name) >> bytes;
      if (bytes != 0) lowest = std::min(bytes, lowest.value_or(bytes));
    }
  }
  return lowest;
}

uint64_t anonymous_memory() {
  uint64_t size = 0, resident = 0, shared = 0;
  std::ifstream("/proc/self/statm") >> size >> resident >> shared;
  return (resident - shared) * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
}

uint64_t available_memory() {
  const auto machine = static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES)) * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
  uint64_t bytes = std::min(machine, cgroup_memory_limit().value_or(machine));
  if (rlimit limit{}; getrlimit(RLIMIT_AS, &limit) == 0) bytes = std::min<uint64_t>(bytes, limit.rlim_cur / 4);
  return bytes;
}

}  // namespace holdfast::os
