// Checks and monitors the resource limits of the server process: backend quota, file descriptors and memory.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/log.h"
#include "config/config.h"
#include "env/executor.h"
#include "limits/limit_table.h"
#include "limits/memory_budget.h"
#include "net/listener.h"

namespace holdfast::app {

// Logs the backend quota that applies (OPS-16; etcd server/storage/quota.go). `configured_bytes` 0 means the default,
// and a negative value no quota.
void report_quota(Logger& log, int64_t configured_bytes);

// The most I/O threads that a server has without --io-threads.
constexpr size_t kDefaultIoThreadsMax = 8;

// Returns FailedPrecondition if the process has too few file descriptors (FLG-12), too little memory, or too little
// address space for its quota.
absl::Status check_resources(const config::ServerConfig& config);

// Adapts the allocator to the memory limit, and probes the seccomp filter. Call it before other threads exist.
void adapt_to_sandbox();

// Returns the options of the database file for the quota and the available memory.
backend::LmdbOptions database_options(const config::ServerConfig& config);

// Returns config.limits (the --limit-* flags) with each unset limit replaced by its default. The defaults take into
// account the available memory, the file descriptor limit and the backend quota.
limits::Limits effective_limits(const config::ServerConfig& config);

// The number of connections that the peer ports can accept even when clients have used up their connection limit. Their
// file descriptors come from net::kReservedFiles, which clients can't use. Further peer connections count against the
// clients' limit, and are capped by Limits::peer_connections.
constexpr size_t kPeerConnectionsReserved = net::kReservedFiles / 4;

// Locks the process's memory as it is touched, so that the system never swaps it out (--memory-mlock). This includes
// the pages of the database that were read, because it is mapped into memory. Returns FailedPrecondition if the process
// may not lock memory.
absl::Status lock_memory();

// Logs a warning if 80 % of the file descriptors are in use. Checks immediately, and every ten minutes until `executor`
// stops (OPS-15). Must be called on `executor`.
void watch_descriptors(env::Executor& executor, Logger& log);

// Starts a task that returns free heap pages to the operating system every 400 ms. `clients` and `peers` track the
// memory that client and peer connections use. When a burst of their requests ends, or releases more than 32 MiB, all free
// pages are returned; otherwise only pages that have been free for a while. Must be called on `executor`, which also
// runs the task. Both budgets must outlive the task. `has_kept` is for its later runs.
void return_freed_memory(env::Executor& executor, limits::MemoryBudget& clients, limits::MemoryBudget& peers,
                         bool has_kept = false);

// Starts a task that checks every 5 s whether connections were closed because `budget` ran out of memory, and logs a
// warning if so. The warning names `flag`, the flag that sets the budget, such as "--limit-client-memory". Must be
// called on `executor`, which also runs the task. `budget` and the string `flag` must outlive the task.
void report_closed_connections(env::Executor& executor, limits::MemoryBudget& budget, std::string_view flag,
                               Logger& log);

}  // namespace holdfast::app
