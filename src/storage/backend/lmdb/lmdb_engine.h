// open_lmdb_engine() opens a member's storage engine: one LMDB file (MDB_NOSUBDIR) with a tree for each bucket, and a
// checksum for each record (lmdb_state.h). is_in_use() checks whether another process has the file open.
//
// Files next to <path>:
//   -lock        LMDB's table of readers
//   .guard       is locked while the file is open, because LMDB itself would let a second process open it
//   .suspect     makes the next open verify everything
//   .refused     makes the next open fail, so that the database is repaired first; describes the corruption
//   .diverged    like .refused, but only another member's database can help
//   .defrag      the copy that a defragmentation or a rebuild is writing; the next open removes it
//   .successor   a new state that is being built; the next open removes it
//   .import-ID   like .successor, but resumed after a restart
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "base/log.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/process.h"

namespace holdfast::backend {

enum class Sync : uint8_t { yes, no };  // no: --unsafe-no-fsync

struct LmdbOptions {
  std::string path;
  Sync sync = Sync::yes;
  // Size of the address space that is reserved for the file, in bytes; it uses neither memory nor disk. The file can't
  // grow beyond it, so it is far above the quota. map_bytes_limit() caps it. Without that limit, a size that the kernel refuses is halved, down to 1 GiB.
  uint64_t map_bytes = uint64_t{256} << 30;
  // Disk space that is preallocated after the last page. A large file reserves up to eight times as much, and a file
  // with many records also reserves space for their tombstones. A nearly empty file on a disk with ample space reserves
  // 3/8 of it.
  uint64_t reserve_bytes = 8 << 20;
  // A file whose used pages are at most this large is verified completely when it is opened.
  uint64_t verified_bytes = 64 << 20;
  // A file of at most this size is read into the page cache when it is opened. Otherwise each page costs a disk read.
  uint64_t preloaded_bytes = 0;
  env::Counter* page_repairs = nullptr;  // optional; counts the pages that are restored from their copies in memory
};

// Returns the largest memory map that a file may have under `ulimit -v`, or nullopt if that is unlimited. Three files can
// be open at once: the database, a received snapshot, and a copy that is being defragmented or has just been replaced. A
// quarter of the address space, and at least 1 GiB, is left for the heap and the stacks.
std::optional<uint64_t> map_bytes_limit();
// Returns the `ulimit -v`, in bytes, that allows maps of this size.
uint64_t address_space_for(uint64_t map_bytes);
// Returns true if a file couldn't be opened because its map didn't fit. That can succeed once other files are closed.
bool lacks_address_space(const absl::Status& status);

// Opens the LMDB file at `options.path`, or creates it. LMDB opens the path itself, and must find the same file as
// `files`. If the newest state is corrupt in its meta page or its small buckets, the file is rolled back to the
// previous commit. A file without checksums is replaced by a verified copy that has them.
// Errors: Unavailable (another process has the file open), FailedPrecondition (not a Holdfast backend file, for example
// etcd's bbolt file), is_corruption(), ResourceExhausted (disk full), PermissionDenied, NotFound, Unknown. A failed
// open doesn't change the records of an existing file.
absl::StatusOr<std::unique_ptr<Engine>> open_lmdb_engine(const LmdbOptions& options, env::FileSystem& files,
                                                         env::Process& process, Logger& log);

// Rebuilds a file that open_lmdb_engine() rejects as corrupt. It holds the file's lock. One thread at a time.
class OfflineRebuild {
 public:
  virtual ~OfflineRebuild() = default;
  // See Engine::rebuild_step(). After an error, the file is unchanged, and this object must be destroyed.
  virtual absl::StatusOr<RebuildProgress> step(size_t bytes, std::vector<StoredRecord> offered) = 0;
  // These two need a `source` and a gap. They write records into the copy whatever its digest, and let the following
  // steps complete it although gaps remain.
  virtual absl::Status add_unverified(const std::vector<StoredRecord>& records) = 0;
  virtual void accept_gaps() = 0;
  virtual std::string copy_path() const = 0;
};
// Fails if the file's summary is lost, or if the disk has no space for a copy. If the file .refused exists, the result
// has no placeholders. With `source`, that file is read and left unchanged, and the result is a new file. Each step then
// reports all gaps, including one for each bucket that has wrong records.
absl::StatusOr<std::unique_ptr<OfflineRebuild>> begin_rebuild(const LmdbOptions& options, const RecordFormat& format,
                                                              env::FileSystem& files, Logger& log,
                                                              const std::string& source = {});

// Returns ResourceExhausted unless a copy of `bytes` fits next to the file `path`.
absl::Status check_space_for_copy(env::FileSystem& files, const std::string& path, uint64_t bytes);
// Returns true if another process has the file `path` open.
bool is_in_use(env::FileSystem& files, const std::string& path);
// Returns the paths of the files .suspect and .diverged.
std::string suspect_path(const std::string& path);
std::string divergence_path(const std::string& path);
// Removes the files .suspect, .refused and .diverged.
absl::Status forget_corruption(env::FileSystem& files, const std::string& path);
// Removes the .import-ID files of `path`, apart from those whose ID is `except`. Ignores errors.
void remove_imports(env::FileSystem& files, const std::string& path, std::optional<uint64_t> except = {});
// Removes all files listed at the top of this header except .import-ID. The database at `path` stays, and must not be
// open. Ignores errors.
void remove_helper_files(env::FileSystem& files, const std::string& path);

}  // namespace holdfast::backend
