// These functions let the server re-execute itself, so that it can repair a corrupt database without a supervisor
// (docs/decisions/0096). They keep global state, because a signal handler needs it.
#pragma once

#include <string>

namespace holdfast::app {

// Saves `arguments` (argv) and the environment for restart_now(). Call it first in main(). After a restart, it closes
// the file descriptors that the previous run left open.
void prepare_restart(char** arguments);

// Replaces the process with a new run of the server binary. Returns only if exec fails, if forbid_restart() was called,
// or to break a restart loop: after five consecutive restarts whose runs each lasted less than a minute. Safe in a
// signal handler.
void restart_now();
// Makes restart_now() do nothing from now on. Used during shutdown.
void forbid_restart();
// Resets the count of consecutive restarts. Call it when startup has made progress, such as a completed repair.
void note_repair();

// Handles the signals with which a corrupt database can terminate the process: SIGBUS, for a sector of the memory map
// that can't be read, and crashes of the thread that runs LMDB. The handler creates the file `suspect_path`, a marker
// that makes the next startup verify the database, and calls restart_now().
void handle_database_crashes(const std::string& suspect_path);

}  // namespace holdfast::app
