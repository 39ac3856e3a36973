// OptionalCalls records whether the process may make the system calls that Holdfast can do without. etcd doesn't make
// them, so a seccomp filter that was written for etcd may kill the process for them: systemd's @system-service lacks
// mincore, and ~@resources removes setpriority.
#pragma once

namespace holdfast::env {

struct OptionalCalls {
  bool fadvise = true;
  bool mincore = true;
  bool setpriority = true;
};

// Thread-safe. Under a seccomp filter, the first call tries each system call in a child process, so a server should make
// it while it is still small.
const OptionalCalls& optional_calls();

}  // namespace holdfast::env
