// A Catalog lists the objects of a backup's timelines. The functions that take an ObjectStore only list names, block, and
// return the store's errors. The others are pure, and choose what to restore and what has expired.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "backup/repository.h"

namespace holdfast::backup {

using Objects = std::vector<ObjectInfo>;  // ascending by their last index

// The entries of one directory.
struct Listing {
  Objects objects;
  Objects partial;      // uploads that a crash has left; ObjectInfo::name has the suffix
  std::string foreign;  // one of the names that the owner hasn't written, or empty
};
absl::StatusOr<Listing> list_objects(ObjectStore& store, const RepositoryKeys& keys, const std::string& directory);

struct StoredTimeline {
  Timeline info;
  Objects snapshots = {};
  std::vector<uint64_t> shards = {};  // ascending
  Objects recent_logs = {};           // at least those after the newest snapshot
  std::string foreign = {};           // see Listing
  absl::Status error = {};            // why it couldn't be listed

  const ObjectInfo* head() const;  // the object with the highest index; null if there is none
  int64_t first_time() const;      // 0: unknown
  int64_t last_time() const;       // 0: unknown
};
StoredTimeline list_timeline(ObjectStore& store, const RepositoryKeys& keys, const Timeline& info);
// Returns at least the log objects from the one at `first_sequence` to the one at `last_sequence`.
absl::StatusOr<Listing> list_logs(ObjectStore& store, const RepositoryKeys& keys, const StoredTimeline& timeline,
                                  uint64_t first_sequence, uint64_t last_sequence = UINT64_MAX);

using Catalog = std::vector<StoredTimeline>;  // in the order of the manifest
Catalog read_catalog(ObjectStore& store, const Repository& repository);

// Returns the fewest of `logs` that have the entries after `index`, up to the first gap. They may overlap.
Objects chain_after(const Objects& logs, Index index);
// Returns the last index that can be reached from `index`.
Index end_of_chain(const Objects& logs, Index index);

// The point to restore to. At most one field may be set; none means the latest.
struct RestoreTarget {
  std::optional<int64_t> time = {};  // Unix nanoseconds
  std::optional<Revision> revision = {};

  bool is_latest() const { return !time && !revision; }
  // For a time, both are false if that of `point` is unknown.
  bool is_before(const RestorePoint& point) const {
    return (time && point.time != 0 && *time < point.time) || (revision && *revision < point.revision);
  }
  bool is_reached_at(const RestorePoint& point) const {
    return (time && point.time != 0 && *time <= point.time) || (revision && *revision <= point.revision);
  }
};

// Returns the timeline from which to restore `target`. `name` may be empty if only one contains the target. The latest
// is the one that hasn't ended. Errors: NotFound for an empty catalog, otherwise FailedPrecondition, with the choices.
absl::StatusOr<const StoredTimeline*> choose_timeline(const Catalog& catalog, const std::string& name,
                                                      const RestoreTarget& target);
// Returns the snapshots from which a replay may reach `target`, the best first.
Objects choose_snapshots(const StoredTimeline& timeline, const RestoreTarget& target);

// Returns the lowest revision that an operator may choose for a restored cluster.
Revision revision_after(const Catalog& catalog, const Manifest& manifest);
// Returns the first revision of a restored cluster: recovery::revision_after_restore(), as for every other kind of
// restore. If `now` is far before a time in the backup, as on a machine that boots with a fixed date, `random` is added.
Revision revision_for_restore(const Catalog& catalog, const Manifest& manifest, int64_t now, uint64_t random);

// True if both clocks say that `then` is at least `retention` ago.
bool has_expired(Timestamp then, Timestamp now, env::Duration retention);
// Returns the snapshot before which nothing is needed, or null. At least two snapshots remain.
const ObjectInfo* oldest_needed_snapshot(const Objects& snapshots, Timestamp now, env::Duration retention);

}  // namespace holdfast::backup
