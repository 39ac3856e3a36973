// check_for_copy() refuses to start a cloned data directory that is configured for another cluster, so that it can't
// contact the original one (docs/decisions/0117). It compares the settings with those in the file member/last-start. The
// functions block on the disk and on DNS.
#pragma once

#include "absl/status/statusor.h"
#include "cluster/member_config.h"
#include "wal/wal.h"

namespace holdfast::startup {

// FailedPrecondition, with the remedies, for such a copy. With automatic membership, another member's directory
// gives an error for which datadir::needs_new_id() is true. Otherwise returns whether store_start_settings() should be
// called once the member is open: a new address counts only when the cluster has stored it. Changes nothing.
absl::StatusOr<bool> check_for_copy(const wal::WalEnvironment& environment, env::NameResolver& names,
                                    const cluster::MemberConfig& config);
// Replaces the file atomically. A new member calls it before it creates its WAL, so that every copy has the file.
absl::Status store_start_settings(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::startup
