// recover() is disaster recovery after quorum loss. It creates a single-member cluster from the surviving data
// directories, which it only reads. It first prints what is kept and what is lost, and asks for confirmation.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "recovery/tool_environment.h"

namespace holdfast::recovery {

// The flags of `holdfastutl recover`.
struct RecoverOptions {
  std::string data_dir = "recovered.etcd";
  std::vector<std::string> old_wal_dirs;
  std::string name;
  std::vector<std::string> peer_urls;
  std::optional<uint64_t> bump_revision;  // replaces revision_after_restore()
  bool yes = false;
  bool dry_run = false;
  bool drop_corrupt = false;
  bool disable_auth = false;
};

// Returns InvalidArgument for contradicting options. After an error, nothing of the new member is left.
absl::Status recover(const ToolEnvironment& tool, const RecoverOptions& options,
                     const std::vector<std::string>& directories);

}  // namespace holdfast::recovery
