// ToolEnvironment is all that an operation on a stopped member's files, such as a restore, uses of the outside world.
// These operations block, and tell the operator what they find.
#pragma once

#include <utility>

#include "base/errors.h"
#include "base/log.h"
#include "env/dialog.h"
#include "env/host_files.h"
#include "env/process.h"
#include "fmt/format.h"
#include "wal/wal.h"

namespace holdfast::recovery {

struct ToolEnvironment {
  env::FileSystem& files;
  env::HostFiles& host;
  const env::Clock& clock;
  env::RandomSource& random;
  env::Process& process;
  env::Metrics& metrics;
  Logger& log;
  env::Dialog& dialog;
  // How long to wait for a running member to release its data directory; 0: no limit (UTL-01).
  env::Duration lock_timeout = {};

  wal::WalEnvironment wal_environment() const { return {files, clock, log, metrics}; }

  template <class... Values>
  void print(fmt::format_string<Values...> form, Values&&... values) const {
    dialog.print(fmt::format(form, std::forward<Values>(values)...));
  }
  template <class... Values>
  void note(fmt::format_string<Values...> form, Values&&... values) const {
    dialog.note(fmt::format(form, std::forward<Values>(values)...));
  }
  // Temporary files may hold a copy of the database.
  void warn_if_not_removed(const absl::Status& removal) const {
    if (!removal.ok()) log.warn("failed to remove temporary files", {{"error", message(removal)}});
  }
};

}  // namespace holdfast::recovery
