// log_to_journal() sends the server's log to systemd's journal, for --log-outputs=systemd/journal (TLS-13).
#pragma once

#include <memory>

#include "absl/status/statusor.h"
#include "os/zap_logger.h"

namespace holdfast::os {

// Each line becomes one entry with the priority of its level. A line that the journal doesn't take goes to the standard
// error. Fails if the journal isn't running.
absl::StatusOr<std::unique_ptr<LogOutput>> log_to_journal();

}  // namespace holdfast::os
