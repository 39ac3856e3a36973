// FakeBackup has a catalog without objects. The test says what a restore returns.
#pragma once

#include <functional>

#include "offline/readable_backup.h"

namespace holdfast::offline {

// Returns a timeline of cluster 1 with one snapshot at the revision `first`, and a log up to `last`.
inline backup::StoredTimeline timeline_of(const std::string& name, int64_t first, int64_t last) {
  const auto object_at = [](int64_t revision) {
    backup::ObjectInfo object{.reached = {0, Revision(revision)}};
    object.end.index = Index(static_cast<uint64_t>(revision));
    return object;
  };
  return {.info = {.name = name, .cluster = ClusterId(1)},
          .snapshots = {object_at(first)},
          .recent_logs = {object_at(last)}};
}

struct FakeBackup final : ReadableBackup {
  absl::StatusOr<backup::Catalog> read_catalog() override { return catalog; }
  const backup::Manifest& manifest() const override { return stored_manifest; }
  backup::BackupReader reader() override { std::abort(); }
  absl::Status in_workspace(const std::string&,
                            absl::FunctionRef<absl::Status(const backup::RestoreWorkspace&)>) override {
    return absl::UnavailableError("no workspace");
  }
  absl::StatusOr<backup::Restored> restore_temporarily(const backup::StoredTimeline& stored,
                                                       const backup::RestoreTarget& to,
                                                       const backup::ReplayOptions& options) override {
    restored_from.push_back(stored.info.name);
    return restore(to, options);
  }

  backup::Catalog catalog;
  backup::Manifest stored_manifest;
  std::function<absl::StatusOr<backup::Restored>(const backup::RestoreTarget&, const backup::ReplayOptions&)> restore;
  std::vector<std::string> restored_from;
};

}  // namespace holdfast::offline
