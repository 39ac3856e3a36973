// These functions let the server re-execute itself, so that it can repair a corrupt database without a supervisor
// (docs/decisions/0096). They keep global state, because a signal handler needs it.
#pragma once

#include <string>

namespace holdfast::app {

// Call it first in main(). After a restart, it closes the descriptors that the former run has left open.
void prepare_restart(char** arguments);

// Re-executes the server binary. Returns if that fails or is forbidden, and after some restarts in quick succession
// without note_repair() between them. Safe in a signal handler.
void restart_now();
void forbid_restart();
void note_repair();

// Handles the signals with which a corrupt database can terminate the process: SIGBUS, for a sector of the memory map
// that can't be read, and crashes of the thread that runs LMDB. The handler creates the file `suspect_path`, and
// restarts.
void handle_database_crashes(const std::string& suspect_path);

}  // namespace holdfast::app
