// LmdbEnv runs the write transactions on an open LMDB file, publishes the committed FileState to readers, and manages
// the file's disk space (docs/decisions/0096, 0097). Private to backend/.
//
// LMDB writes the file and retains the pages that readers need, but doesn't validate what it reads. Before each
// transaction, LmdbEnv therefore checks that the root pages still match what the previous transaction wrote.
#pragma once

#include <lmdb.h>

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/engine.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_state.h"
#include "backend/page_pin.h"
#include "base/mutex.h"

static_assert(MDB_VERSION_MAJOR == 0 && MDB_VERSION_MINOR == 9, "lmdb_tree.h parses the pages of LMDB 0.9");

namespace holdfast::backend {

class LmdbWriter;

// LMDB appends this to the path of a database to name its lock file.
inline constexpr std::string_view kLockSuffix = "-lock";

// Converts an LMDB return code to a status. `operation` and `path` go into the message.
absl::Status lmdb_status(int rc, std::string_view operation, std::string_view path);

inline MDB_val to_val(std::string_view bytes) { return {bytes.size(), const_cast<char*>(bytes.data())}; }
inline std::string_view to_view(const MDB_val& val) { return {static_cast<const char*>(val.mv_data), val.mv_size}; }

// Unless they say otherwise, only the writer thread may call the methods.
class LmdbEnv {
 public:
  // Opens or creates the file. Shared by the engine and the readers that began on it. Doesn't lock the file against
  // other processes. An existing file must have passed lmdb::find_state(), and both of its meta pages must be valid.
  static absl::StatusOr<std::shared_ptr<LmdbEnv>> open(const LmdbOptions& options, env::FileSystem& files, Logger& log);
  ~LmdbEnv();
  LmdbEnv(const LmdbEnv&) = delete;
  LmdbEnv& operator=(const LmdbEnv&) = delete;

  // --- any thread ---
  MDB_env* env() const { return env_; }
  lmdb::Residency& residency() { return residency_; }
  // Sets `state` to the last committed state, unless it is current already. Begin an LMDB read transaction first: while
  // that is open, LMDB doesn't reuse the pages that `state` refers to.
  void update(lmdb::FileState& state) const {
    if (state.meta.transaction == transaction_.load(std::memory_order_acquire) && state.pages.map == map_) return;
    const MutexLock lock(mutex_);
    state = state_;
  }
  // Unmaps the pages from this process. They stay in the page cache.
  void release_pages() const;

  // --- writing ---
  const lmdb::FileState& state() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return state_; }
  // The same state, read through the file instead of the map.
  lmdb::FileState state_in_file() const;
  // The same state, read from the disk instead of the page cache.
  lmdb::FileState state_on_disk() const;
  // Marks the free pages that LMDB takes first, by their numbers.
  const std::vector<bool>& free_pages() const { return free_pages_; }
  MDB_dbi dbi(size_t tree) const { return dbis_[tree]; }
  // Called for each changed record. `change` is the amount by which the tree's Digest (its checksum) changes.
  using OnChange = std::function<void(size_t tree, std::string_view key, const lmdb::Digest& change)>;
  // Runs `fill` in a write transaction, commits it, and publishes the new state to readers. `on_change` may be empty.
  absl::Status commit(absl::FunctionRef<void(LmdbWriter&)> fill, const OnChange& on_change = {});
  // Commits an empty transaction, so that both meta pages lead to the current data. Does nothing if there was no commit
  // since the last settle().
  absl::Status settle();
  absl::Status sync();
  absl::Status evict_from_cache();  // includes sync()
  // For a temporary file that is about to be renamed to options.path: adopts `options`, including the fsync setting.
  absl::Status become(const LmdbOptions& options);
  // Rewrites the meta pages and the main page (which lists the trees) from copies in memory, if they have been
  // corrupted since the last commit. A corrupt free list can't be restored, and is returned as an error.
  enum class Compared : uint8_t { cache, disk };
  absl::Status restore_roots(Compared compared = Compared::cache);

  // --- space ---
  // Returns the sizes as of the last commit. Also keeps disk space reserved after the last page, so that deletes and
  // compactions can be committed on a full disk.
  EngineSizes sizes();
  // Size in bytes of all pages up to the last one that LMDB has allocated.
  uint64_t counted_bytes() const { return (state().meta.last_page + 1) * state().meta.page_bytes; }
  // Punches holes for the free pages in [first, end) that no reader and no meta page can see. Checks the
  // whole free list if `first` is the beginning of the file.
  absl::Status punch_free_pages(uint64_t first, uint64_t end);
  // Call it after a commit has failed because the disk is full. If the file has holes, which need disk space to be
  // reused, returns free pages or a part of the preallocated reserve to the file system. Returns true if that freed
  // space, so that the commit is worth retrying.
  bool make_space();

 private:
  LmdbEnv(const LmdbOptions& options, env::FileSystem& files, Logger& log)
      : options_(options), files_(files), log_(log) {}
  absl::Status open_with_lmdb();
  absl::Status open_trees();
  absl::Status find_map();
  absl::Status publish();
  absl::StatusOr<uint32_t> free_list_checksum() const;
  absl::Status mark_free_pages();
  absl::Status restore(uint64_t page, std::string_view bytes, Compared compared);
  absl::Status write_error(int rc, std::string_view operation);
  bool reserve_space();
  bool extend_reserve(uint64_t length, uint64_t needed, uint64_t wanted);  // false: the disk is full
  void reserve_for_tombstones(uint64_t from, uint64_t length);

  LmdbOptions options_;
  env::FileSystem& files_;
  Logger& log_;
  std::unique_ptr<env::File> file_, uncached_file_;
  MDB_env* env_ = nullptr;
  const char* map_ = nullptr;
  std::unique_ptr<PagePin> pin_;
  MDB_dbi main_ = 0;
  std::string summary_key_;
  std::array<MDB_dbi, lmdb::kTreeCount> dbis_{};
  uint64_t page_bytes_ = 0;
  bool has_reserved_ = false;
  uint64_t unreserved_bytes_ = 0;  // for tombstones, because the disk was short of space when the file was opened
  bool is_settled_ = false;
  bool is_published_ = true;      // otherwise the file is ahead of state_, whose pages another commit could overwrite
  uint64_t space_made_for_ = 0;   // the transaction after which make_space() was last called
  uint64_t least_allocated_ = 0;  // bytes of the file since then

  // As the last commit has left them.
  std::array<std::string, lmdb::kMetaPages> meta_pages_;
  std::string main_page_;
  uint32_t free_list_checksum_ = 0;
  std::vector<bool> free_pages_;

  lmdb::Residency residency_;
  mutable Mutex mutex_;
  lmdb::FileState state_ ABSL_GUARDED_BY(mutex_);
  std::atomic<uint64_t> transaction_ = 0;  // of state_
};

}  // namespace holdfast::backend
