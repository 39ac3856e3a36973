// rebuild_databases() repairs corrupt databases from each other for disaster recovery, with the mechanism that members
// use (docs/decisions/0116). open_rebuilt_database() reads a result, and lists what has no intact copy. Both block on
// the disk, and leave the original files unchanged.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "env/file_system.h"

namespace holdfast::recovery {

// The database of one member, in either format.
struct Replica {
  std::string path, wal_path;
  bool is_corrupt = false;
  bool may_donate = true;

  // Set by rebuild_databases() if `is_corrupt`. The file may still have corrupt values, which open_rebuilt_database()
  // replaces.
  absl::StatusOr<std::string> rebuilt = absl::NotFoundError("not rebuilt");  // its path
  std::vector<backend::Gap> gaps = {};  // where it lacks records, or may have wrong ones
  using Values = std::map<std::string, std::string, std::less<>>;
  std::shared_ptr<const Values> from_wal = {};  // records that puts in the WALs have restored; shared by all replicas
};

// Returns the main revision in a key of Bucket::key or in a bound of a gap, or 0 if it has none.
int64_t main_revision(std::string_view key);
// Returns the revision that Bucket::meta stores under `name`, or 0 if the record is unreadable.
int64_t stored_revision(backend::DatabaseFile& file, std::string_view name);

// Writes the rebuilt files into `directory`, which must exist.
void rebuild_databases(env::FileSystem& files, std::vector<Replica>& replicas, const std::string& directory);

struct CorruptionOptions {
  // Skip lost records instead of failing. Never applies to Bucket::meta.
  bool drops_corrupt_data = false;
  // With drops_corrupt_data: if the root user or the record that says whether auth is enabled is lost, turn auth off
  // instead of failing.
  bool disables_auth = false;
};

// The records that were dropped while reading a corrupt database.
struct CorruptionHandling {
  std::set<std::string> dropped;  // a description of each loss
  int64_t unnamed = 0;            // an estimate of the key-value records in gaps
  std::vector<backend::Gap> lease_gaps;
};

// Returns a reader for replicas[chosen].rebuilt. Its cursors list the losses in `handling`, which must outlive it. This
// function and the cursors return DataLoss for a loss that `options` doesn't allow.
absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_rebuilt_database(env::FileSystem& files,
                                                                             const std::vector<Replica>& replicas,
                                                                             size_t chosen, CorruptionOptions options,
                                                                             CorruptionHandling& handling);

}  // namespace holdfast::recovery
