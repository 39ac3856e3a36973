// These functions manage the files that record whether a data directory's member ID may still vote (marker files), and
// which ID the member will use when it next joins a cluster (docs/decisions/0081, 0100). They also move unusable data
// out of the way, into a directory named set-aside-{ID}. They block on the disk, and their changes are durable when
// they return.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/types.h"
#include "cluster/member_config.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/process.h"
#include "membership/cluster.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// Each marker is an empty file in member/.
enum class Marker : uint8_t {
  lacks_entries,  // the WAL has lost entries that the member has acknowledged
  duplicate,      // another process has responded at the member's stored URL
  // These five exist only with --initial-cluster-state=auto.
  retired,          // the cluster has removed the member, or is about to replace it
  wrongly_removed,  // a peer reported the member as removed, but a later linearizable read showed that it isn't
  restoring,        // the database and the WAL are being made from a backup, and may be incomplete
  restored_alone,   // the member was restored from a backup, and no second voter has the data yet
  contradicted,     // the cluster has a different history; this data may have the only copy of some writes
  forced,           // the last start had --force-new-cluster
};
std::string marker_path(const cluster::MemberConfig& config, Marker marker);
absl::StatusOr<bool> has_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker);
absl::Status set_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker, bool present);
// Calls set_marker() on `executor` instead of blocking, and only logs a failure. The arguments must outlive that.
void set_marker_later(env::Executor& executor, const cluster::Environment& environment,
                      const cluster::MemberConfig& config, Marker marker, bool present);

// The text with which a member restarts after it has set a marker, in order to join under a new ID.
inline constexpr std::string_view kNeedsNewId = "this member needs a new ID";

// Sets Marker::retired or Marker::contradicted, logs `evidence`, and restarts the process.
void give_up_id(const cluster::Environment& environment, const cluster::MemberConfig& config, Marker marker,
                std::string_view evidence);
// Fails if Marker::retired or Marker::contradicted is set. needs_new_id() is true for the error.
absl::Status check_markers(env::FileSystem& files, const cluster::MemberConfig& config);
// Fails, with an error for which needs_new_id() is true, if the directory was copied from another member. `stored` is
// the database's record for the WAL's member ID, or null. The directory counts as a copy if that record shares neither
// its name nor a peer URL with `config`. The original may still be running, and two members must not vote under one ID.
absl::Status check_not_copied(const cluster::MemberConfig& config, const membership::MemberRecord* stored);
// Returns true for a startup error after which the member can only rejoin under a new ID.
bool needs_new_id(const absl::Status& status);
// Tags the error `status`, so that needs_new_id() is true for it.
absl::Status make_needs_new_id(absl::Status status);

// Returns the unused ID under which this member will next join a cluster. It is kept in the file next-member-id, so
// that it survives restarts. Stores a new random ID first if there is none, if it equals `refused`, or if it was stored
// under another name or URL, as in a copied disk image.
absl::StatusOr<MemberId> next_id(env::FileSystem& files, env::RandomSource& random, const cluster::MemberConfig& config,
                                 MemberId refused = {});
// Deletes the files next-member-id and start-over, so that they are never used for a second WAL. Must be called once the WAL exists,
// and before the member sends anything.
absl::Status forget_next_id(env::FileSystem& files, const cluster::MemberConfig& config);

// Lets the member bootstrap a cluster once, although a record shows that it has existed. FailedPrecondition if the
// directory has a member's data.
absl::Status allow_starting_over(env::FileSystem& files, const cluster::MemberConfig& config);
absl::StatusOr<bool> may_start_over(env::FileSystem& files, const cluster::MemberConfig& config);

// True if the directory has Marker::restoring. FailedPrecondition if its data may not be from that restore.
absl::StatusOr<bool> has_unfinished_restore(const wal::WalEnvironment& environment,
                                            const cluster::MemberConfig& config);
// Deletes the database and the WAL of such a restore. No other process may use them.
absl::Status discard_unfinished_restore(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

// Moves unusable data out of the way, so that the member can rejoin under the new ID `next`. member/ moves into
// {data-dir}/set-aside-{next}, whose path is returned. With --wal-dir, the WAL moves into {wal-dir}/set-aside-{next}.
// Deletes the WAL and database in older set-aside directories, unless they have Marker::contradicted. May be retried after a crash.
absl::StatusOr<std::string> set_data_aside(env::FileSystem& files, const cluster::MemberConfig& config, MemberId next);
// Returns the path of a directory that set_data_aside() has created, or an empty string if there is none.
absl::StatusOr<std::string> find_data_set_aside(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
