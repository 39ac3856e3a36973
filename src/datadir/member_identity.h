// These functions manage the files that record whether a data directory's member ID may still vote (marker files), and
// which ID the member will use when it next joins a cluster (docs/decisions/0081, 0100). They also move unusable data
// into a set-aside directory. They block on the disk, and their changes are durable when they return.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/types.h"
#include "cluster/member_config.h"
#include "env/file_system.h"
#include "env/process.h"
#include "membership/cluster.h"
#include "wal/wal.h"

namespace holdfast::datadir {

// Each marker is an empty file in member/.
enum class Marker : uint8_t {
  lacks_entries,  // the WAL has lost entries that the member has acknowledged
  // The others exist only with --initial-cluster-state=auto.
  retired,          // the cluster has removed the member
  wrongly_removed,  // a peer says so, but the member had a quorum afterwards
  restoring,        // the database and the WAL are being made from a backup, and may be incomplete
  restored_alone    // from a backup, and no second voter has the data yet
};
std::string marker_path(const cluster::MemberConfig& config, Marker marker);
absl::StatusOr<bool> has_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker);
absl::Status set_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker, bool present);

// The text with which a member restarts after it has set a marker, in order to join under a new ID.
inline constexpr std::string_view kNeedsNewId = "this member needs a new ID";

// Fails if Marker::retired or Marker::lacks_entries is set. needs_new_id() is true for the error.
absl::Status check_markers(env::FileSystem& files, const cluster::MemberConfig& config);
// Fails likewise if the directory was copied from another member: the stored member record, which may be null, has a
// different name and different peer URLs. The original may still be running, and two members must not vote under one
// ID.
absl::Status check_not_copied(const cluster::MemberConfig& config, const membership::MemberRecord* stored);
// Returns true for a startup error after which the member can only rejoin under a new ID.
bool needs_new_id(const absl::Status& status);
absl::Status make_needs_new_id(absl::Status status);

// Returns the directory's next ID, and first chooses one if there is none or it is `refused`. No member has used it.
absl::StatusOr<MemberId> next_id(env::FileSystem& files, env::RandomSource& random, const cluster::MemberConfig& config,
                                 MemberId refused = {});
// Must be called when the WAL exists, and before the member sends anything.
absl::Status forget_next_id(env::FileSystem& files, const cluster::MemberConfig& config);

// Deletes the database and the WAL if they have Marker::restoring. No other process may use them.
absl::Status discard_unfinished_restore(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

// Moves member/ into the subdirectory set-aside-ID of the data directory, and the files of a --wal-dir into such a
// subdirectory there. Deletes any WAL and database that were set aside earlier. Returns the subdirectory. May be
// retried after a crash.
absl::StatusOr<std::string> set_data_aside(env::FileSystem& files, const cluster::MemberConfig& config, MemberId next);
// Returns a set-aside directory, or an empty string if there is none.
absl::StatusOr<std::string> find_data_set_aside(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
