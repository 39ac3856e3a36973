// For `holdfast check`: check_backup_stores() tries each operation on the store of --backup-url, and opens the
// repositories with their keys. It blocks.
#pragma once

#include "config/config.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "preflight/check_report.h"

namespace holdfast::preflight {

// `may_restore`: the member has no data, and --restore-from-backup is set.
void check_backup_stores(const config::ServerConfig& config, bool may_restore, env::FileSystem& files,
                         const env::Clock& clock, CheckReport& report);

}  // namespace holdfast::preflight
