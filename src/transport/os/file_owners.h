// FileOwners is a scope guard that preserves file ownership in a data directory while an offline tool, often run as
// root, modifies it. Otherwise the member might be unable to open its files afterwards.
#pragma once

#include <sys/stat.h>

#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/log.h"
#include "env/host_files.h"

namespace holdfast::os {

// The destructor gives each replaced file its previous owner and mode, and each new file the owner of its directory. It
// follows no symlink created in the meantime, because the member's Unix user may be untrusted.
class FileOwners final : public env::HostFiles::OwnerGuard {
 public:
  FileOwners(const std::vector<std::string>& directories, Logger& log);
  FileOwners(const FileOwners&) = delete;
  ~FileOwners() override;

 private:
  using Place = std::tuple<dev_t, ino_t, std::string>;  // a directory, and a name in it
  // Gets the place, the status of the directory and of the file, and a descriptor with O_PATH.
  using Visitor = absl::FunctionRef<void(const Place&, const struct stat&, const struct stat&, int)>;
  static void for_each_file(int directory, int levels, Visitor visit);

  Logger& log_;
  std::vector<int> directories_;
  std::map<Place, struct stat> before_;
};

}  // namespace holdfast::os
