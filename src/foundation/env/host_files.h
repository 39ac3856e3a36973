// HostFiles has the file operations that only the command-line tools need, in addition to FileSystem. They often run as
// root, on files that belong to a member's user.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::env {

struct FileFacts {
  std::pair<uint64_t, uint64_t> identity;  // equal for all paths of one file
  int64_t modified = 0;                    // Unix seconds
  bool is_regular = false;
};

class HostFiles {
 public:
  virtual ~HostFiles() = default;

  // Follows symbolic links. Returns nothing if the file is missing or inaccessible.
  virtual std::optional<FileFacts> describe(const std::string& path) = 0;

  // Creates or replaces a file atomically and durably. Only its owner can read it.
  enum class Owner : uint8_t { this_process, unchanged };
  virtual absl::Status write_private(const std::string& path, std::string_view bytes, Owner owner) = 0;

  // On destruction, gives each replaced file in the directories its previous owner and mode, and each new file the
  // owner of its directory.
  class OwnerGuard {
   public:
    virtual ~OwnerGuard() = default;
  };
  [[nodiscard]] virtual std::unique_ptr<OwnerGuard> preserve_owners(const std::vector<std::string>& directories) = 0;
};

}  // namespace holdfast::env
