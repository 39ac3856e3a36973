// Prints the stack of the thread that crashes. docs/install.md says how its addresses lead to names and lines.
#pragma once

namespace holdfast::os {

// From now on, a fatal signal writes the report to stderr, calls `last_act` if there is one, and ends the process as it
// would have. `last_act` runs in the signal handler. Signals that a sanitizer handles are left to it. A thread without
// room on its stack crashes without a report. Call it before threads are started.
void report_crashes(void (*last_act)(int signal) = nullptr);

}  // namespace holdfast::os
