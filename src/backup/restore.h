// restore() performs point-in-time recovery: it builds a database from a backup's snapshot and replays the Raft log up
// to the target. verify() checks a backup's objects. Both block on the object store and the disk.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "backup/catalog.h"
#include "cluster/member_config.h"
#include "recovery/offline_machine.h"

namespace holdfast::backup {

// Gets a line about the current step, many times a second. An error aborts the work, and is returned.
using ShowProgress = std::function<absl::Status(const std::string&)>;

struct BackupReader {
  ObjectStore& store;
  const EncryptionKey& key;
  ShowProgress progress = [](const std::string&) { return absl::OkStatus(); };
};

struct RestoreWorkspace {
  wal::WalEnvironment environment;
  env::Process& process;
  cluster::OpenEngine open_engine;
  // Must exist and be empty. It needs space for two copies of the database. The caller must remove it afterwards.
  std::string directory;

  std::string database() const { return directory + "/db"; }
};

struct Restored {
  std::unique_ptr<recovery::OfflineMachine> machine;  // closed; holds RestoreWorkspace::database() open
  RestorePoint restore_point;
  uint64_t entries = 0;  // that were replayed
};

// A revision is restored as it was right after the entry that made it. If a snapshot is corrupt, an older one is used.
// The error for a missing or corrupt object names it, and the latest restore point before it.
absl::StatusOr<Restored> restore(const BackupReader& reader, const RestoreWorkspace& place,
                                 const StoredTimeline& timeline, const RestoreTarget& target);

struct Verification {
  uint64_t objects = 0;  // that are intact
  std::vector<absl::Status> faults;
  std::vector<std::pair<RestorePoint, RestorePoint>> ranges;  // that can be restored
};
// Reads each object from the first snapshot on, and checks that it follows the one before. It applies no entries. Only
// errors of the store and of `progress` are returned.
absl::StatusOr<Verification> verify(const BackupReader& reader, const StoredTimeline& timeline);

}  // namespace holdfast::backup
