// Implements env::HostFiles with POSIX system calls.
#pragma once

#include "base/log.h"
#include "env/host_files.h"

namespace holdfast::os {

class PosixHostFiles final : public env::HostFiles {
 public:
  // `log` gets a warning for each file whose owner can't be preserved.
  explicit PosixHostFiles(Logger& log) : log_(log) {}

  std::optional<env::FileFacts> describe(const std::string& path) override;
  absl::Status write_private(const std::string& path, std::string_view bytes, Owner owner) override;
  std::unique_ptr<OwnerGuard> preserve_owners(const std::vector<std::string>& directories) override;

 private:
  Logger& log_;
};

}  // namespace holdfast::os
