// These functions plan disaster recovery after quorum loss (docs/decisions/0079). examine() reads a surviving data
// directory, and make_plan() chooses the database and the WAL that together lose the fewest writes. They change
// nothing, and block on the disk. describe() summarises a log entry in one line.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "datadir/data_check.h"
#include "recovery/corrupt_database.h"

namespace holdfast::recovery {

// What merge_logs() has found out about a corrupt WAL.
struct CorruptLog {
  raft::EntryId last;                    // the last entry that it is known to have had
  bool has_lost_end = true;              // it may have had later ones
  std::map<Index, raft::Entry> cut_off;  // readable entries after one that has no copy
};

// The data directory of one member.
struct Survivor {
  cluster::MemberConfig paths;  // only data_dir and wal_dir
  datadir::DataCheck data;
  cluster::OpenBackendFile open_backend;  // reads the database as `data` describes it
  bool lacks_entries = false;             // its WAL has lost acknowledged entries, so the member must not vote
  bool has_diverged = false;              // see datadir::has_diverged()
  // The records that `open_backend` has dropped. Null unless repair_databases() has made the database usable.
  // Shared with `open_backend`.
  std::shared_ptr<CorruptionHandling> corruption = nullptr;
  // Set by compare_copies(), in which the databases vote on each record. `outvoted` counts the records where this
  // database's version lost the vote, and `disputed` those where it tied with a different version.
  uint64_t outvoted = 0, disputed = 0;
  Revision first_difference = {};                        // of the first outvoted or disputed record
  std::optional<CorruptLog> corrupt_log = std::nullopt;  // if set, `data` describes the merged log
  bool began_empty = false;  // set by merge_logs(): the cluster is known not to be restored from a snapshot
};

// Reads and checks one data directory. Corruption isn't an error, but is reported in Survivor::data. Errors: NotFound
// if there is neither a WAL nor a database, Unavailable if the member is running, PermissionDenied.
absl::StatusOr<Survivor> examine(const wal::WalEnvironment& environment, const cluster::MemberConfig& paths,
                                 const cluster::OpenBackendFile& open_backend);

// Repairs the corrupt databases from each other, with temporary files in `directory`. Returns for each survivor why its
// corrupt database remains unusable, or OK. Errors: as for examine(), and ResourceExhausted if the disk is full.
absl::StatusOr<std::vector<absl::Status>> repair_databases(const wal::WalEnvironment& environment,
                                                           std::vector<Survivor>& survivors, CorruptionOptions options,
                                                           const std::string& directory);

// Completes each corrupt WAL with entries from the other survivors (docs/decisions/0115). If a needed entry has no
// copy, the log ends before it, and Plan::log_losses reports that. Call it after the databases have been examined.
absl::Status merge_logs(const wal::WalEnvironment& environment, std::vector<Survivor>& survivors);

// Compares the key-value records of the survivors' intact databases, and sets `outvoted`, `disputed` and
// `first_difference`. A record with a checksum (Holdfast's format) has 3 votes; an etcd record or a missing record has
// 2. A read error is stored in the survivor's data.database. Returns the number of records that were compared.
uint64_t compare_copies(env::FileSystem& files, std::vector<Survivor>& survivors);

// What would happen if the old members were simply restarted. Points into the vector passed to evaluate_restart().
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

// Which database to start from, and which entries to apply to it. Points into the vector passed to make_plan().
struct Plan {
  // The survivor whose WAL is used. If no WAL is used, the same as `database`.
  const Survivor* best = nullptr;
  // The survivor whose database is used. Usually `best`, but may differ, for example if the database of `best` is
  // corrupt. Null if the data is rebuilt from the WAL alone, starting with the cluster's first entry.
  const Survivor* database = nullptr;
  std::vector<raft::Entry> entries;  // of `best`, to be applied to the database
  Index last;                        // the last entry that is kept
  // The kept entries up to here are known to be committed. The rest is kept too, because a member learns of a commit
  // later than the client does.
  Index committed;
  // Entries that only other logs have: a later leader replaced them, or those before them are missing.
  std::vector<DroppedEntry> dropped;
  // A line for each entry or range that is lost to WAL corruption, and may have been acknowledged.
  std::vector<std::string> log_losses;
};

// Errors: InvalidArgument if the survivors' cluster IDs differ or can't be compared, or if two WALs contradict each other
// (a cluster was bootstrapped twice with one ID); DataLoss if no survivor has
// usable data.
absl::StatusOr<Plan> make_plan(const std::vector<Survivor>& survivors);

// Describes a log entry in one line, without values and passwords.
std::string describe(const raft::Entry& entry);

// Returns the last entry of a readable log that its member knew to be committed.
Index committed_in(const datadir::DataCheck& data);

}  // namespace holdfast::recovery
