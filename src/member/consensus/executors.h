// Executors is the set of executors that run the parts of a member. An executor is a task queue. The code that creates
// the Member decides which of them share a thread.
#pragma once

#include <functional>
#include <vector>

#include "env/executor.h"

namespace holdfast::consensus {

struct Executors {
  env::Executor& raft;     // RaftOwner (the raft node), ReadIndex, proposal timeouts
  env::Executor& log;      // LogWriter, which writes and fsyncs the WAL
  env::Executor& apply;    // ApplyOwner, which applies committed entries; the state machine; leases
  env::Executor& backend;  // commits batches of writes to the database
  env::Executor& bulk;     // I/O-heavy jobs: compaction, hashes, import of snapshots, purge
  env::Executor& timers;   // short jobs that must run on time; they neither read the database nor write files
  // For long reads of clients (LongReads). Stop these executors before you call Member::stop(), the others only after
  // it has finished.
  std::vector<env::Executor*> readers = {};
  // For bcrypt (auth::Passwords). If empty, `bulk` is used.
  std::vector<env::Executor*> passwords = {};
  // CPU time that the thread of `apply` has used. Empty: unknown, and jobs::StallMonitor doesn't run.
  std::function<env::Duration()> apply_cpu_time = {};
  // Reloads --prefix-quotas-file (jobs::PrefixQuotas), so that an operator's edit needn't wait behind long jobs. If
  // null, `bulk` is used.
  env::Executor* rules = nullptr;
};

}  // namespace holdfast::consensus
