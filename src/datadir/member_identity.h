// These functions read and write the files that say whether a data directory's member ID may still vote, and with which
// ID the directory joins a cluster next (docs/decisions/0081, 0100). They also set unusable data aside. They block on
// the disk, and their changes are durable when they return.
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
  lacks_entries,  // the log has lost entries that the member has acknowledged
  // The others exist only with --initial-cluster-state=auto.
  retired,          // the cluster has removed the member
  wrongly_removed,  // a peer says so, but the member had a quorum afterwards
  restoring,        // the database and the log are being made from a backup, and may be incomplete
  restored_alone    // from a backup, and no second voter has the data yet
};
std::string marker_path(const cluster::MemberConfig& config, Marker marker);
absl::StatusOr<bool> has_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker);
absl::Status set_marker(env::FileSystem& files, const cluster::MemberConfig& config, Marker marker, bool present);

// The text with which a member restarts after it has set a marker, in order to join under a new ID.
inline constexpr std::string_view kNeedsNewId = "this member needs a new ID";

// Returns an error that needs_new_id() if the directory has a marker.
absl::Status check_markers(env::FileSystem& files, const cluster::MemberConfig& config);
// The same if the stored record of the directory's member, which may be null, has another name and other peer URLs. The
// original may still run, and two members must not vote under one ID.
absl::Status check_not_copied(const cluster::MemberConfig& config, const membership::MemberRecord* stored);
// Returns true for an error of a start after which the member can only return under a new ID.
bool needs_new_id(const absl::Status& status);
absl::Status make_needs_new_id(absl::Status status);

// Returns the directory's next ID, and first chooses one if there is none or it is `refused`. No member has used it.
absl::StatusOr<MemberId> next_id(env::FileSystem& files, env::RandomSource& random, const cluster::MemberConfig& config,
                                 MemberId refused = {});
// Must be called when the log exists, and before the member sends anything.
absl::Status forget_next_id(env::FileSystem& files, const cluster::MemberConfig& config);

// Deletes the database and the log if they have Marker::restoring. No other process may use them.
absl::Status discard_unfinished_restore(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

// Moves member/ into the folder set-aside-ID of the data directory, and the files of a --wal-dir into such a folder
// there. Deletes the log and the database that were set aside before. Returns the folder. May be repeated after a
// crash.
absl::StatusOr<std::string> set_data_aside(env::FileSystem& files, const cluster::MemberConfig& config, MemberId next);
// Returns such a folder, or an empty text.
absl::StatusOr<std::string> find_data_set_aside(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
