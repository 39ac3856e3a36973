// Implements `holdfast check`: tries what a start needs, and prints what it would do. No member is started and no data
// is changed. The ports are bound for a moment, and a temporary file measures the disk.
#pragma once

#include "config/command_line.h"

namespace holdfast::app {

// Returns the exit code: 0 if a start would succeed, also with warnings, and 1 otherwise.
int check_start(const config::Outcome& outcome);

}  // namespace holdfast::app
