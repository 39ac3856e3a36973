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

// Called many times a second with a line that describes the current step. If it returns an error, restore() or verify()
// stops and returns that error.
using ShowProgress = std::function<absl::Status(const std::string&)>;

struct BackupReader {
  ObjectStore& store;
  const RepositoryKeys& keys;
  ShowProgress progress = [](const std::string&) { return absl::OkStatus(); };
};

struct RestoreWorkspace {
  wal::WalEnvironment environment;
  env::Process& process;
  cluster::OpenEngine open_engine;
  // Must exist and be empty. It needs space for two copies of the database. The caller must remove it afterwards.
  std::string directory;

  std::string database() const { return directory + "/db"; }
  absl::Status clear() const;  // empties the directory
};

struct Restored {
  // The state machine that replayed the log. Its close() has been called, but it still holds
  // RestoreWorkspace::database() open.
  std::unique_ptr<recovery::OfflineMachine> machine;
  RestorePoint restore_point;  // the time and revision that were restored
  uint64_t entries = 0;        // that were replayed
};

struct ReplayOptions {
  std::optional<RestoreTarget> from =
      {};  // begin with a snapshot before this point, instead of the one nearest the target
  // Called after each entry that creates a revision, before any later compaction.
  std::function<void(mvcc::Store&, const RestorePoint&)> on_revision = {};
  Revision compact_to = {};  // afterwards, unless the restored store is compacted as far
};

// Builds the database as of `target` in place.database(). For a target revision, the replay stops right after the entry
// that created that revision. If a snapshot is corrupt, an older one is used. The error for a missing or corrupt object
// names it, and the latest restore point before it. A time that no confirmed clock covers is refused with
// FailedPrecondition and the candidate revisions.
absl::StatusOr<Restored> restore(const BackupReader& reader, const RestoreWorkspace& place,
                                 const StoredTimeline& timeline, const RestoreTarget& target,
                                 const ReplayOptions& options = {});

struct Verification {
  uint64_t objects = 0;  // that are intact
  std::vector<absl::Status> faults;
  absl::Status refusal;  // the first one. It leaves open what can be restored, so `ranges` is then empty.
  std::vector<std::pair<RestorePoint, RestorePoint>> ranges;  // that can be restored
};
// Reads each object from the first snapshot on, and checks that it follows the one before. It applies no entries.
// Missing and corrupt objects are listed in Verification::faults; the call fails only if the store is unavailable,
// or `progress` fails.
absl::StatusOr<Verification> verify(const BackupReader& reader, const StoredTimeline& timeline);

}  // namespace holdfast::backup
