// Finds out how many CPUs and how much memory the process may use. In a container, that is often far less than the host
// has.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

namespace holdfast::os {

// Returns $GOMAXPROCS if it is a positive number, because deployments of etcd set it for this purpose. Otherwise
// returns the number of CPUs in the affinity mask or cgroup_cpu_quota(), whichever is lower. The result is at least 1.
size_t available_cpus();

// Returns the lowest CPU quota of the process's cgroup (version 1 or 2) and of its visible ancestors, rounded up to
// whole CPUs. Returns nullopt if there is no quota or if it can't be read. All paths, such as /proc/self/cgroup, are
// looked up below `root`.
std::optional<size_t> cgroup_cpu_quota(const std::string& root = "");

// Returns the lowest of the machine's memory, cgroup_memory_limit(), and the quarter of `ulimit -v` that the database's maps leave.
uint64_t available_memory();

// Returns the bytes of resident memory of this process that no file backs, or 0 if that is unknown.
uint64_t anonymous_memory();

// Like cgroup_cpu_quota(), but returns the memory limit in bytes. Under cgroup version 1, "no limit" is reported as a
// huge number instead of nullopt.
std::optional<uint64_t> cgroup_memory_limit(const std::string& root = "");

}  // namespace holdfast::os
