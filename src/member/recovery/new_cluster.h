// Turns the database of an old cluster into the data directory of a member of a new one (UTL-04..UTL-06). The new
// members replace those in the database. The new WAL contains the entries that added them, and a .snap file records
// that the database contains all of these entries. Blocks on the disk.
#pragma once

#include "absl/status/status.h"
#include "backend/engine.h"
#include "cluster/member_config.h"
#include "membership/cluster.h"
#include "wal/wal.h"

namespace holdfast::recovery {

// A restore assumes that the data lacks at most this many revisions.
inline constexpr int64_t kLostRevisionsMax = 1'000'000'000;

// Returns the first revision of a cluster whose data is restored at `known`. It is the time in microseconds since 2026,
// which exceeds what earlier restores can have reached, although the data knows nothing about them. If `known` is ahead
// of that clock, the time is added to it.
Revision revision_after_restore(Revision known, int64_t unix_nanoseconds);

// As the `revision` of create_cluster(): the members agree on a revision_after_restore() when they first start.
inline constexpr Revision kRevisionFromFirstStart(-1);

// `database` must be the one at config.backend_path(), and there must be no WAL yet. `config` names this member and the
// initial cluster. A positive `revision` is passed to start_at_revision(). The WAL is written last, because it makes the
// directory valid.
absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision);
// Like the overload above, but takes the members and their IDs from `members`, which must not be empty, instead of
// deriving them from --initial-cluster and --initial-cluster-token.
absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision,
                            const std::vector<membership::MemberRecord>& members);

// Makes `revision` the current one, and all older ones compacted. It must be higher than the database's.
absl::Status raise_revision(backend::Engine& database, Revision revision);
// Like raise_revision(), but also invalidates all JSON Web Tokens.
absl::Status start_at_revision(backend::Engine& database, Revision revision);

}  // namespace holdfast::recovery
