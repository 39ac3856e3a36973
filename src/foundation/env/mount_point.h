// MountPoint describes where the file system that contains a directory is mounted.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace holdfast::env {

struct MountPoint {
  std::string path = {};  // as this process sees it, with a final slash: "/var/"; empty if unknown
  // The depth of the directory that is mounted there, within its file system. It is 0 for a whole volume, and 3 in a
  // container that has a bind mount of /var/lib/etcd on the host's root file system.
  uint64_t source_depth = 0;
  std::string directory = {};  // that was looked up
  bool operator==(const MountPoint&) const = default;
};
using MountPoints = std::vector<MountPoint>;

}  // namespace holdfast::env
