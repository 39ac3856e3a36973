// Checks and monitors the resource limits of the server process: backend quota, file descriptors and memory.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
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

// Returns FailedPrecondition if the process may not open enough files to serve clients (FLG-12). `io_threads` is the
// value of the flag.
absl::Status check_descriptor_limit(size_t io_threads);

// Returns the limits that the flags set, with the defaults for this machine or container.
limits::Limits effective_limits(const config::ServerConfig& config);

// The peer ports have this many connections of their own, from the descriptors that are reserved for files. They borrow
// further ones from the clients (Limits::peer_connections).
constexpr size_t kPeerConnectionsReserved = net::kReservedFiles / 4;

// Locks the process's memory as it is touched, so that the system never swaps it out (--memory-mlock). This includes
// the pages of the database that were read, because it is mapped into memory. Returns FailedPrecondition if the process
// may not lock memory.
absl::Status lock_memory();

// Logs a warning if 80 % of the file descriptors are in use. Checks now and then every ten minutes (OPS-15). Must be
// called on `executor`; the checks end with it.
void watch_descriptors(env::Executor& executor, Logger& log);

// Returns the heap's free pages to the system: at once after connections have released much memory, else gradually.
// Must be called on `executor`, and continues there every 400 ms. The budgets must outlive it.
void return_freed_memory(env::Executor& executor, limits::MemoryBudget& clients, limits::MemoryBudget& peers);

// Logs a warning every few seconds if connections were closed for lack of the memory that the literal `flag` sets.
// Must be called on `executor`, and continues there. The budget must outlive it.
void report_closed_connections(env::Executor& executor, limits::MemoryBudget& budget, std::string_view flag,
                               Logger& log);

}  // namespace holdfast::app
