// Tunes the allocator of the server process, and monitors its file descriptors and memory.
#pragma once

#include <string_view>

#include "base/log.h"
#include "env/executor.h"
#include "limits/memory_budget.h"

namespace holdfast::app {

// Adapts the allocator to the memory limit, and probes the seccomp filter. Call it before other threads exist.
void adapt_to_sandbox();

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
