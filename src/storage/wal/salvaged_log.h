// salvage() reads everything that can be verified in a corrupt WAL, and LogFragments merges such entries from several
// members into a complete log (docs/decisions/0115). The functions change no file, take no locks, and block on the
// disk. Besides the entries that they collect, they hold one record and up to 2 MiB in memory.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "wal/sync_point.h"
#include "wal/wal.h"

namespace holdfast::wal {

// Facts about the Raft log that hold on every member (Raft paper 5.3), whether or not the entries were committed.
struct LogFragments {
  std::map<std::pair<Index, Term>, raft::Entry> entries;
  std::map<Term, EntryId> before_term;  // the entry that precedes each term's first one

  // Both return true if they added something new.
  bool add(raft::Entry entry) {
    const std::pair id(entry.index, entry.term);
    return entries.insert({id, std::move(entry)}).second;
  }
  bool merge(LogFragments other);

  struct Trace {
    Index missing;                     // the highest index whose entry isn't known; 0 if the log is complete
    std::vector<raft::Entry> entries;  // of a complete log, after the base
  };
  // Follows the log that ends at `last` back to `base`, which must be committed. If that log ends before the base or
  // conflicts with it, the base supersedes it, and the result is complete and empty.
  Trace trace(EntryId base, EntryId last) const;
};

// How much is known about the last records that a member wrote. Sent between members, so the numbers must not change.
enum class LogEnd : uint8_t {
  intact,
  torn,       // the last write was interrupted, so nothing in it was acknowledged
  truncated,  // records are missing up to the witness, and perhaps after it
  corrupt,    // a completely written record is unreadable, and no sync point says what it was
};

struct SalvagedLog {
  std::string metadata;  // empty if no copy is readable
  uint64_t salt = 0;     // of the sync points; 0 if there are none
  // These two are lower bounds unless the end is intact.
  raft::HardState state;
  EntryId last;
  LogEnd end = LogEnd::intact;
  SnapshotRecord snapshot;         // the newest committed one that is readable
  LogFragments fragments;          // may lack the entries up to `snapshot`
  bool exceeds_bytes_max = false;  // see Collected

  absl::Status corruption;     // the first one, with Fault::corrupt; a torn tail doesn't count
  uint64_t last_sequence = 0;  // of the last segment, even if it is missing
};

// Selects the entries that are collected in SalvagedLog::fragments.
struct Collected {
  Index first, last{UINT64_MAX};
  uint64_t bytes_max = UINT64_MAX;  // of their payloads; later entries are left out
};
inline constexpr Collected kNoEntries{.last = Index(0)};

// Reads the segments from `first_sequence` on. No process may be writing them. `witness_path` may be empty. Errors:
// Fault::file_not_found, Fault::metadata_conflict, and I/O errors other than unreadable sectors.
absl::StatusOr<SalvagedLog> salvage(env::FileSystem& files, const std::string& directory,
                                    const std::string& witness_path, uint64_t first_sequence = 0,
                                    Collected collected = {});

// Returns readable entries with an index in [first, last], for another member. It prefers the highest indexes, and may
// omit lower ones, so that the payloads exceed `bytes_max` by at most one index. The WAL may be in use.
absl::StatusOr<LogFragments> read_fragments(env::FileSystem& files, const std::string& directory, Index first,
                                            Index last, size_t bytes_max);

// Visits every readable entry, including uncommitted and overwritten ones.
absl::Status visit_readable_entries(env::FileSystem& files, const std::string& directory,
                                    absl::FunctionRef<void(const raft::Entry&)> visit);

}  // namespace holdfast::wal
