// These functions list the timelines in a backup (a timeline is a gapless range of one cluster's Raft log, stored as
// numbered log objects and snapshots; see object_format.h), choose the timeline for a restore, and delete expired
// objects. They read only names and headers, so they need no encryption key. They block on the object store, and return
// its errors.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "backup/object_format.h"
#include "env/clock.h"

namespace holdfast::backup {

// The maximum clock skew assumed between members, in nanoseconds.
inline constexpr int64_t kClockSkewMax = env::Duration(std::chrono::seconds(2)).count();

struct StoredTimeline {
  TimelineId id;
  std::vector<uint64_t> logs;           // sequence numbers, ascending
  std::vector<ObjectHeader> snapshots;  // the readable ones, ascending
  std::optional<ObjectHeader> head;     // the newest readable object
  uint64_t last_sequence = 0;           // of any object
  std::vector<absl::Status> faults;     // of the headers that couldn't be read

  // Returns the highest sequence number above `sequence` whose log object is missing; nothing if there is no gap.
  std::optional<uint64_t> last_gap_after(uint64_t sequence) const;
};

// True if `later` began at or after the time and revision at which `earlier` ended, allowing for clock skew. The two
// may overlap if the cluster changed its encryption key.
bool continues(const StoredTimeline& later, const StoredTimeline& earlier);

// These list the timeline IDs, and the sequence numbers of a timeline's objects, in ascending order. Other names in the
// store are ignored.
absl::StatusOr<std::vector<TimelineId>> list_timelines(ObjectStore& store);
absl::StatusOr<std::vector<uint64_t>> list_sequences(ObjectStore& store, const TimelineId& timeline, ObjectKind kind);

absl::StatusOr<StoredTimeline> read_timeline(ObjectStore& store, const TimelineId& id);
// Returns all timelines that have objects, in the order of their beginnings.
using Catalog = std::vector<StoredTimeline>;
absl::StatusOr<Catalog> read_catalog(ObjectStore& store);

// The point to restore to. At most one field may be set; none means the latest.
struct RestoreTarget {
  std::optional<int64_t> time = {};  // Unix nanoseconds
  std::optional<Revision> revision = {};

  bool is_latest() const { return !time && !revision; }
  bool is_before(const RestorePoint& restore_point) const {
    return (time && *time < restore_point.time) || (revision && *revision < restore_point.revision);
  }
  bool is_reached_at(const RestorePoint& restore_point) const {
    return (time && *time <= restore_point.time) || (revision && *revision <= restore_point.revision);
  }
};

// Returns the timeline from which to restore `target`. `name` selects a timeline by its TimelineId::text(). It may be
// empty if the choice is unambiguous: only one timeline contains `target`, or the target is "latest" and the newest
// timeline continues() all others. Errors: NotFound for an empty catalog, otherwise FailedPrecondition, listing the
// available restore points.
absl::StatusOr<const StoredTimeline*> choose_timeline(const Catalog& catalog, const std::string& name,
                                                      const RestoreTarget& target);

// Returns the name of another timeline that `timeline` doesn't continue (see continues()), or an empty string. If there
// is one, a restore of the latest state of `timeline` must select it by name.
absl::StatusOr<std::string> find_diverged_timeline(ObjectStore& store, const StoredTimeline& timeline);

// Returns a revision above all that clients of these timelines may have seen.
Revision revision_after(const Catalog& catalog);

// Deletes the objects that no restore to `cutoff` (Unix nanoseconds) or later needs, and partial uploads left by
// crashes. Other timelines stay, because nothing proves that they belong to the same cluster.
absl::Status delete_expired(ObjectStore& store, const StoredTimeline& timeline, int64_t cutoff);

}  // namespace holdfast::backup
