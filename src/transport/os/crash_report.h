// Prints a stack trace when a thread crashes. docs/install.md explains how to symbolize the addresses.
#pragma once

namespace holdfast::os {

// Installs handlers so that a fatal signal writes the report to stderr, calls `last_act` if there is one, and then
// terminates the process as usual. `last_act` runs in the signal handler. Signals that a sanitizer handles are left to
// it. A stack overflow produces no report. Call it before threads are started.
void report_crashes(void (*last_act)(int signal) = nullptr);

}  // namespace holdfast::os
