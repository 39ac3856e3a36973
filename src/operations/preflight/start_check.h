// Implements `holdfast check`, a dry run of startup: verifies the prerequisites and prints what startup would do. No
// member is started and no data is changed. It binds the ports briefly, and measures fsync latency with a temporary
// file.
#pragma once

#include "config/command_line.h"
#include "preflight/check_report.h"

namespace holdfast::preflight {

// `outcome` is the result of config::read_configuration(). Returns the exit code: 0 if startup would succeed, even with
// warnings, and 1 otherwise. With `is_running` (--running), it accepts busy ports, and skips the data and the peers.
int check_start(const config::Outcome& outcome, bool is_running, const CheckReport::Print& print);

}  // namespace holdfast::preflight
