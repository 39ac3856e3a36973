// These functions plan disaster recovery after quorum loss (docs/decisions/0079). examine() reads a surviving data
// directory, and make_plan() chooses the database and the WAL that together lose the fewest writes. They change
// nothing, and block on the disk. describe() summarises a log entry in one line.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "datadir/data_check.h"
#include "recovery/corrupt_database.h"

namespace holdfast::recovery {

// The data directory of one member.
struct Survivor {
  cluster::MemberConfig paths;  // only data_dir and wal_dir
  datadir::DataCheck data;
  cluster::OpenBackendFile open_backend;  // reads the database as `data` describes it
  bool lacks_entries = false;             // it has Marker::lacks_entries, so its member doesn't vote
  // Null unless the database can only be read with examine_corrupt(). Shared with `open_backend`.
  std::shared_ptr<CorruptionHandling> corruption = nullptr;
  // Set by compare_copies(): records of keys that differ from another copy's. They are outvoted if more copies, or as
  // many with checksums, say otherwise.
  uint64_t outvoted = 0, disputed = 0;
  Revision first_difference = {};
};

// Corruption is reported in `data`. Errors: NotFound if there is neither a WAL nor a database, Unavailable if the
// member is running, PermissionDenied.
absl::StatusOr<Survivor> examine(const wal::WalEnvironment& environment, const cluster::MemberConfig& paths,
                                 const cluster::OpenBackendFile& open_backend);

// Re-examines a survivor whose database failed verification, using open_corrupt_database(). Errors: as for examine().
absl::StatusOr<Survivor> examine_corrupt(const wal::WalEnvironment& environment, const cluster::MemberConfig& paths,
                                         CorruptionOptions options);

// Compares the records of keys that several usable databases have. One that can't be read gets its error. Returns the
// number of records that were compared.
uint64_t compare_copies(env::FileSystem& files, std::vector<Survivor>& survivors);

// Says what would happen if the old members were started again. Points to the survivors that it was made from.
struct Restart {
  // The newest directory of each member, if it can start and vote there.
  std::map<MemberId, const Survivor*> usable;
  // Directories whose members could elect a leader among themselves, although they lack an entry that another directory
  // knows to be committed. Raft never lets that happen, so some of them are older copies. Usually empty.
  std::vector<const Survivor*> outdated_majority;
};
Restart evaluate_restart(const std::vector<Survivor>& survivors);

struct DroppedEntry {
  const Survivor* found_in;
  raft::Entry entry;
};

// Points to the survivors that it was made from.
struct Plan {
  const Survivor* best = nullptr;
  // Usually `best`; another one if its database is corrupt. Null if the entries start with the cluster's first one.
  const Survivor* database = nullptr;
  std::vector<raft::Entry> entries;  // of `best`, to be applied to the database
  Index last;                        // the last entry that is kept
  // The kept entries up to here are known to be committed. The rest is kept too, because a member learns of a commit
  // later than the client does.
  Index committed;
  // Entries that only other logs have: a later leader replaced them, or those before them are missing.
  std::vector<DroppedEntry> dropped;
};

// Errors: InvalidArgument unless all survivors are known to be of one cluster and one history, DataLoss if none can be
// used.
absl::StatusOr<Plan> make_plan(const std::vector<Survivor>& survivors);

// Describes a log entry in one line, without values and passwords.
std::string describe(const raft::Entry& entry);

// Returns the last entry of a readable log that its member knew to be committed.
Index committed_in(const datadir::DataCheck& data);

}  // namespace holdfast::recovery
