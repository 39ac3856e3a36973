// FileOwners keeps a data directory usable for its member while a tool, often run by root, changes it.
#pragma once

#include <sys/stat.h>

#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "absl/functional/function_ref.h"
#include "apps/offline/data_dir.h"

namespace holdfast::utl {

// When it is destroyed, a file that has replaced another one gets that one's owner and mode, and any other new file the
// owner of its directory. It follows no link that appears meanwhile, because the member's user may not be trusted.
class FileOwners {
 public:
  explicit FileOwners(const DataDir& dir);
  FileOwners(const FileOwners&) = delete;
  ~FileOwners();

 private:
  using Place = std::tuple<dev_t, ino_t, std::string>;  // a directory, and a name in it
  // Gets the place, the status of the directory and of the file, and a descriptor with O_PATH.
  using Visitor = absl::FunctionRef<void(const Place&, const struct stat&, const struct stat&, int)>;
  static void for_each_file(int directory, int levels, Visitor visit);

  std::vector<int> directories_;
  std::map<Place, struct stat> before_;
};

}  // namespace holdfast::utl
