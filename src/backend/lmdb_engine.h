// The storage engine of real members: one LMDB file (MDB_NOSUBDIR) with a named database for each bucket.
// open_lmdb_engine() opens it, and is_in_use() checks whether another process has it open.
//
// Files next to <path>: <path>-lock is LMDB's reader table. <path>.guard is locked while the file is open, because LMDB
// itself would let a second process open it. <path>.defrag exists only during a defragmentation, <path>.successor only
// while a new state is built; the next open removes leftovers of both.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "base/log.h"
#include "env/file_system.h"
#include "env/process.h"

namespace holdfast::backend {

enum class Sync : uint8_t { yes, no };  // no: --unsafe-no-fsync

struct LmdbOptions {
  std::string path;
  Sync sync = Sync::yes;
  // Size of the address space that is reserved for the file, in bytes; it uses neither memory nor disk. The file can't
  // grow beyond it, so it is far above any quota. If the kernel refuses the size, it is halved, down to 1 GiB.
  uint64_t map_bytes = uint64_t{256} << 30;
};

// Opens the LMDB file at `options.path`, or creates it. `files` must be the real file system, because LMDB opens the
// path itself.
// Errors: Unavailable (another process has the file open), FailedPrecondition (not a Holdfast backend file, for example
// etcd's bbolt file), DataLoss (damaged or truncated), ResourceExhausted (disk full), PermissionDenied, NotFound,
// Unknown. A failed open doesn't change an existing file. It may leave an incomplete new file if the disk filled up.
absl::StatusOr<std::unique_ptr<Engine>> open_lmdb_engine(const LmdbOptions& options, env::FileSystem& files,
                                                         env::Process& process, Logger& log);
// Returns true if another process has the file `path` open.
bool is_in_use(env::FileSystem& files, const std::string& path);
// Removes the files next to `path`, which must not be open. Ignores errors.
void remove_helper_files(env::FileSystem& files, const std::string& path);

}  // namespace holdfast::backend
