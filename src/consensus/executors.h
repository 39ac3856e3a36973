// Executors is the set of executors that run the parts of a member. The caller decides which of them share a thread.
#pragma once

#include <functional>
#include <vector>

#include "env/executor.h"

namespace holdfast::consensus {

struct Executors {
  env::Executor& raft;     // raft owner, read index, proposal timeouts
  env::Executor& log;      // log writer
  env::Executor& apply;    // apply owner and the state it changes, leases
  env::Executor& backend;  // commits
  env::Executor& bulk;     // I/O-heavy jobs: compaction, hashes, import of snapshots, purge
  env::Executor& timers;   // short jobs that must run on time; they neither read the database nor write files
  // For long reads of clients (LongReads). Stop these executors before you call stop(), the others only after it has
  // finished.
  std::vector<env::Executor*> readers = {};
  // For bcrypt (auth::Passwords). Empty: `bulk`.
  std::vector<env::Executor*> passwords = {};
  // CPU time that the thread of `apply` has used. Empty: unknown, and jobs::StallMonitor doesn't run.
  std::function<env::Duration()> apply_cpu_time = {};
  // For jobs::PrefixQuotas, which an operator waits for. Null: `bulk`.
  env::Executor* rules = nullptr;
};

}  // namespace holdfast::consensus
