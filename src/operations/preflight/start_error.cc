#include "preflight/start_error.h"

#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "base/errors.h"
#include "base/permanent_error.h"
#include "os/posix_file_system.h"
#include "os/storage_check.h"

namespace holdfast::preflight {

absl::Status start_error(const absl::Status& status, const config::ServerConfig& config) {
  const std::string text(message(status));
  const auto with_reason = [&](const std::string& reason) {
    return make_status(status.code(), text + " (" + reason + ")");
  };
  if (const auto blocked = os::StorageCheck::of_this_process().explain(text))
    return make_permanent(with_reason(blocked->text()));
  if (text.ends_with(std::strerror(ENOTDIR))) return make_permanent(status);
  if (!absl::IsPermissionDenied(status)) return status;
  for (const std::string& directory : {config.data_dir, config.wal_dir}) {
    if (directory.empty()) continue;
    if (!text.contains(directory) && !text.contains("data directory")) continue;
    const std::string owner = os::explain_file_owner(directory, geteuid());
    if (!owner.empty()) return with_reason(owner);
  }
  return status;
}

}  // namespace holdfast::preflight
