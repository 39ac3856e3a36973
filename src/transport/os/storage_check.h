// StorageCheck tells whether the files at a path will last, and whether systemd's sandbox blocks them
// (docs/decisions/0125). It is immutable. Its methods resolve symbolic links, so they may block on a local disk.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "os/mounts.h"

namespace holdfast::os {

struct StorageProblem {
  enum class Kind : uint8_t {
    ephemeral,  // the files may survive a restart of the process, but not of its machine or container
    discarded,  // systemd deletes the files when this process exits
    hidden,     // by the sandbox
    read_only,  // in the sandbox
  };
  Kind kind;
  std::string reason, advice;  // `reason` is a clause that begins with the path, and `advice` is a sentence
  std::string text() const { return reason + ". " + advice; }
};

class StorageCheck {
 public:
  // `is_service` means that the process is the main process of a systemd unit.
  StorageCheck(std::vector<Mount> mounts, bool is_service) : mounts_(std::move(mounts)), is_service_(is_service) {}
  static StorageCheck of_this_process();
  // Predicts the sandbox of the units in contrib/systemd, for a process outside it.
  static StorageCheck of_shipped_unit();

  // `path` need not exist. Returns nothing if its mount is unknown.
  std::optional<StorageProblem> examine(const std::string& path) const;
  // Returns the problem that has caused `error`, if the sandbox blocks an absolute path in that text.
  std::optional<StorageProblem> explain(std::string_view error) const;

 private:
  const Mount* find_mount(const std::string& path) const;

  std::vector<Mount> mounts_;
  bool is_service_;
};

}  // namespace holdfast::os
