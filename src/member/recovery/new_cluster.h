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

// `database` must be the one at config.backend_path(), and there must be no WAL yet. `config` names this member and the
// initial cluster. Unless `revision` is 0, the cluster starts at that revision and all older ones count as compacted;
// it must be higher than the database's. The WAL is written last, because it makes the directory valid.
absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision);
// Like the overload above, but takes the members and their IDs from `members`, which must not be empty, instead of
// deriving them from --initial-cluster and --initial-cluster-token.
absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision,
                            const std::vector<membership::MemberRecord>& members);

// Makes `revision` the current one, and all older ones compacted. It must be higher than the database's.
void raise_revision(backend::Engine::Writer& writer, Revision revision);

}  // namespace holdfast::recovery
