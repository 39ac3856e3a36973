// These functions read the process's mount table (proc_pid_mountinfo(5)), and identify where a file is stored.
// They block.
#pragma once

#include <string>
#include <vector>

#include "env/mount_point.h"

namespace holdfast::os {

struct Mount {
  std::string subtree;  // the directory of the file system that is mounted; empty for its root
  std::string path, type, options, device, id, parent;
  bool is_read_only = false;  // this mount; `options` are those of the file system
  bool has_master = false;    // it receives mount events from another mount
};
// Returns the entries of /proc/self/mountinfo below `root`, or none if it can't be read.
std::vector<Mount> read_mounts(const std::string& root = "");

// Returns the elements of `mounts` that a lookup of the canonical `path` passes through, outermost first.
std::vector<const Mount*> enclosing_mounts(const std::vector<Mount>& mounts, const std::string& path);

// Returns the mount point of the file system that contains `directory`, or would contain it. A bind mount within one file system doesn't count,
// because systemd's StateDirectory= creates one.
env::MountPoint mount_point_of(const std::string& directory);

// Describes the machine and the inode of `path`. The text survives reboots and renames, but not a copy of the file, nor
// a clone of the machine that gets its own machine ID.
std::string location_of(const std::string& path);

}  // namespace holdfast::os
