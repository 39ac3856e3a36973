// The backend stores the data of mvcc, leases, alarms, auth and membership in ordered buckets. Writes are collected
// in memory and committed to disk in batches, in the background.
// A client's request waits for the Raft log only, not for the backend. After a crash, the entries above the stored
// consistent index are applied again from the Raft log (PUT-20, BKT-09, TRP-54; etcd server/storage/backend).
//
// Terms: the Engine (engine.h) is the database on disk. The *pending* batch collects new writes. *Sealing* closes it to
// further writes and queues it for commit. An *entry boundary* is a moment between two Raft entries, when no entry is
// partly applied. "Commit" means a database transaction here, not a Raft commit.
//
// Threads:
//  - The owner (the apply executor) writes: put, erase, append, entry_boundary, commit_at_boundary, force_commit.
//    Writes go to the pending batch. The batch is sealed only at an entry boundary, so each committed batch holds whole
//    entries and their consistent index (the commit hook adds it). No owner call waits for the disk.
//  - The committer (another executor) writes the sealed batches to the engine, in order, each in one durable
//    transaction. It retries while the disk is full or a page is corrupt. The process exits on any other error.
//  - Any thread may read through a ReadView or a CommittedView, and queue side batches and defragmentations for the
//    committer.
//
// Lifetime: destroy the Backend on its owner's executor, with no view open. Sealed batches are still committed after
// that. The pending batch is lost, as in a crash, unless close() was called first.
//
// Free functions read and write the stored ConsistentIndex: the index and term of the last applied entry.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "backend/engine.h"
#include "base/log.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "env/clock.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "env/process.h"

namespace holdfast::backend {

// Which database size is compared with the quota: only the pages in use, or the free pages too, as in etcd. Both
// exclude EngineSizes::padding_bytes, the space that etcd's file format wouldn't need for the same records.
enum class QuotaSize : uint8_t { in_use, allocated };

struct BackendOptions {
  env::Duration batch_interval = std::chrono::milliseconds(100);  // --backend-batch-interval
  size_t batch_limit = 10'000;                                    // --backend-batch-limit, operations
  QuotaSize quota_size = QuotaSize::in_use;
  Thresholds thresholds = {};
  // Enables automatic defragmentation (BackendMaintenance). A commit that needs a corrupt page then waits until the file
  // is rebuilt, instead of restarting the process.
  bool maintains_itself = false;
  // A batch below this size that changes only keys and leases is committed later while writes keep arriving, by up to
  // 100 x batch_interval. This saves fsyncs (docs/decisions/0105). 0 disables the delay.
  size_t small_batch_bytes = 0;
};

struct BackendEnvironment {
  env::Executor& owner;
  env::Executor& committer;
  env::Process& process;
  env::Metrics& metrics;
  Logger& log;
  // Closes the old database file after a defragmentation, which can take seconds. If null, the committer closes it.
  env::Executor* background = nullptr;
};

// Holds a sealed batch back until it may be written. The server uses this to wait for the WAL, so that the database on
// disk is never ahead of the WAL. The barrier must run each `commit` exactly once, on any thread, and in the order in
// which it received them.
using CommitBarrier = std::function<void(Task commit)>;

class BackendCore;
class Batch;
struct BatchSet;
struct ReaderSlot;

// A consistent read of all buckets that includes the writes not yet committed. It contains every write made before it
// was opened; later writes may or may not appear.
// Opening costs tens of nanoseconds: the engine's snapshot is taken only when the batches in memory can't serve a
// read. Not thread-safe, but may move between threads. Returned bytes are valid until the view is destroyed,
// except for compressible values (see Engine::Reader).
// Keep views short: an open view holds committed batches in memory and keeps old pages in the file. Only snapshot
// streams may hold one for long; their number is limited.
class ReadView {
 public:
  ReadView(ReadView&& other) noexcept;
  ReadView& operator=(ReadView&&) = delete;
  ~ReadView();

  // Returns why get() or scan_revisions() have failed: corrupt_read_error() or would_block_error(). Otherwise OK.
  const absl::Status& status() const { return status_; }
  // Makes get() fail instead of waiting for the disk. Call it before the first read.
  void forbid_blocking() { may_block_ = false; }
  // Makes scan_revisions() pass a corrupt value as an empty one. Call it before the first read.
  void skip_corrupt_values() { skips_corrupt_values_ = true; }
  // True if a scan has passed an empty value in place of a corrupt one.
  bool has_skipped_values() const;
  // Reports corruption that only the caller can see, such as a missing record. Returns the new status().
  const absl::Status& report_corruption(std::string_view what);

  // Reads Bucket::key. Returns nullopt for an unknown revision, for a record of the other kind, and after a failure.
  std::optional<std::string_view> get(RevisionPair revision, bool tombstone = false);
  // Starts loading the records revision(0) to revision(count - 1) from the disk, so that get() needn't wait for each in
  // turn. Cheap if they are in memory already.
  void prefetch(size_t count, absl::FunctionRef<RevisionPair(size_t)> revision);
  // Visits the records of Bucket::key with from <= revision < to, ascending, tombstones included.
  void scan_revisions(RevisionPair from, RevisionPair to,
                      absl::FunctionRef<bool(const RevisionKey&, std::string_view value)> visit);

  // For any bucket but Bucket::key.
  std::optional<std::string> get(Bucket bucket, std::string_view key);
  // Visits the keys in [from, to), ascending. An empty `to` means no upper bound.
  void scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit);

 private:
  friend class BackendCore;
  ReadView(BackendCore* core, ReaderSlot* slot, const BatchSet* batches);
  Engine::Reader& engine();
  void take_error();

  BackendCore* core_;
  ReaderSlot* slot_;
  const BatchSet* batches_;
  bool begun_ = false;
  bool may_block_ = true;
  bool skips_corrupt_values_ = false;
  absl::Status status_;
};

// A snapshot of the last committed state of all buckets, without the batches in memory. Snapshots and Hash use it. Any
// thread may open one.
class CommittedView {
 public:
  CommittedView(CommittedView&& other) noexcept;
  CommittedView& operator=(CommittedView&&) = delete;
  ~CommittedView();
  Engine::Reader& reader();

 private:
  friend class BackendCore;
  CommittedView(BackendCore* core, ReaderSlot* slot);
  BackendCore* core_;
  ReaderSlot* slot_;
};

// Changes that don't belong to a log entry (the deletions of a compaction, updates of mvcc/index_snapshot.h). They are
// committed as a transaction of their own.
struct SideBatch {
  using Put = StoredRecord;
  std::vector<RevisionKey> erased;         // records to delete from Bucket::key
  std::vector<std::string> erased_chunks;  // keys to delete from Bucket::index
  std::vector<Put> puts;                   // written after the erasures
  std::vector<Put> repairs;                // for corrupt values; must be alone, and are dropped at a corrupt page
};

class Backend : public std::enable_shared_from_this<Backend> {
 public:
  // Returns a backend whose last reference may be dropped on any thread: its destructor runs on the owner's executor.
  static std::shared_ptr<Backend> make_shared(std::unique_ptr<Engine> engine, const BackendOptions& options,
                                              const BackendEnvironment& environment);
  // Returns null unless the backend was created with make_shared().
  std::shared_ptr<Backend> shared_or_null() { return weak_from_this().lock(); }

  // `engine` must be open. The backend keeps it until the last sealed batch is committed.
  Backend(std::unique_ptr<Engine> engine, const BackendOptions& options, const BackendEnvironment& environment);
  ~Backend();
  Backend(const Backend&) = delete;
  Backend& operator=(const Backend&) = delete;

  // --- owner only ---

  // Sets the function that runs just before a batch is sealed. It adds consistent_index, term and confState with put().
  void set_commit_hook(std::function<void(Backend&)> hook);
  // Sets the barrier that each sealed batch must pass before it is committed. Work queued after the batch waits too.
  void set_commit_barrier(CommitBarrier barrier);

  // For any bucket but Bucket::key. Keys must not be empty.
  void put(Bucket bucket, std::string_view key, std::string_view value);
  void erase(Bucket bucket, std::string_view key);

  // Adds a record to Bucket::key. `key` must be greater than all keys before it. Returns a buffer of `value_bytes`
  // bytes, which the caller must fill before its next call to the backend. The buffer doesn't move at least until the
  // next entry boundary.
  char* append(const RevisionKey& key, size_t value_bytes);

  // Marks the end of a log entry: all writes so far belong to completely applied entries. Seals the batch if it is
  // full, if it is older than batch_interval, or if commit_at_boundary() was called. (The backend's own tasks on the
  // owner's executor are boundaries too.)
  void entry_boundary();
  // Seals the batch at the next boundary. `done` runs on the committer once that batch is durable.
  void commit_at_boundary(Task done);
  // Seals the batch now. Must be called at an entry boundary. `done` (may be empty) runs on the committer once all
  // writes so far are durable.
  void force_commit(Task done);
  // Like force_commit(), followed by an empty commit. LMDB keeps its last two commits, and opening the file falls back
  // to the older one if the newer is corrupt. When `done` runs, both have the writes, unless the empty commit failed
  // because of a full disk or corruption. `done` must not be empty.
  void force_commit_twice(Task done);
  // Number of operations in the pending batch.
  size_t pending_operations() const;

  // Returns true while both the commit queue (Thresholds::sealed_batches) and the pending batch are full. The owner
  // should then stop applying entries and continue from when_uncongested(). If it continues anyway, nothing breaks: the
  // pending batch just grows.
  bool congested() const;
  // Runs `resume` on the owner's executor once congested() is false. Keeps one callback: a new one replaces the old.
  void when_uncongested(Task resume);

  // Commits everything, then runs `done` on the committer. On a full disk, it drops the batches that don't fit.
  // No put(), erase() or append() is allowed after this call.
  // Views still work. Later side batches are dropped, and defragmentations fail with Unavailable: jobs on other threads
  // may still be running when a member stops.
  // `last_changes` (may be empty) runs on the committer after the last batch. It reads the final `state` and adds puts
  // to `side`, which are committed unless the disk is full.
  using LastChanges = void (*)(Engine::Reader& state, SideBatch& side);
  void close(Task done, LastChanges last_changes = nullptr);

  // --- any thread ---

  ReadView view();
  CommittedView committed_view();

  // Queues `side` as a transaction of its own, after the batches sealed so far. `done` runs on the committer.
  void commit_side(SideBatch side, Task done);
  // Queues a defragmentation (MNT-05, BKT-14). Reads and writes continue meanwhile. `done` runs on the committer.
  void defragment(std::function<void(absl::Status)> done);

  // Step 1 of installing a received snapshot: returns a second engine with its own file (the "successor"), for the
  // caller to import the snapshot into. `id` is the snapshot's Raft index. If an import with the same `id` was
  // interrupted, the engine contains what that import had committed; otherwise it is empty.
  absl::StatusOr<std::unique_ptr<Engine>> resume_successor(uint64_t id);
  // Step 2: after the batches sealed so far, atomically replaces this backend's database file with the successor's.
  // `successor` must live until `done` runs on the committer; the status is Unavailable if this backend was closed.
  // This Backend stays on the old file: its readers can continue, but its later writes are lost when the process exits.
  // To use the new data, create a new Backend from `successor`.
  void replace_engine(Engine& successor, UniqueFunction<void(absl::Status)> done);

  // Returns the CRC-32C over the names, keys and values of all buckets, without meta's term, consistent_index,
  // storageVersion (MNT-06) and lineage. It covers the committed state only: call force_commit first. Reads everything, so don't
  // call it on the committer.
  // Errors: corrupt_read_error().
  absl::StatusOr<uint32_t> hash() { return hash(committed_view()); }
  absl::StatusOr<uint32_t> hash(CommittedView view);

  // These run one Engine::scrub_step() or Engine::rebuild_step() on the committer, ahead of any waiting commit, and
  // call `done` there. Unavailable after close().
  void scrub(std::string position, size_t bytes, UniqueFunction<void(absl::StatusOr<std::string>)> done);
  void rebuild(const RecordFormat& format, size_t bytes, std::vector<StoredRecord> offered,
               UniqueFunction<void(absl::StatusOr<RebuildProgress>)> done);
  // True while a commit waits for rebuild().
  bool waits_for_rebuild() const;
  // The corruption that has been found in the database and not yet repaired.
  const CorruptionReport& corruption() const;
  // Restarts the process because the member can't continue with this corruption. `next` selects what happens after the
  // restart: the whole file is verified, or it is rejected so that it is repaired completely first.
  [[noreturn]] void stop_for_repair(const absl::Status& corruption, Engine::NextOpen next = Engine::NextOpen::verifies);

  // Database sizes in bytes, as of the last commit. size() includes free pages; size_in_use() doesn't (BKT-15).
  int64_t size() const;
  int64_t size_in_use() const;
  int64_t quota_size() const;  // the size to compare with the quota; see QuotaSize
  // True if the disk has only a small reserve left, for deletes and compactions.
  bool disk_full() const;
  // True while even the reserve isn't enough and a commit is being retried.
  bool waits_for_space() const;
  uint64_t commits() const;  // since start
  // Reduces resident memory after a large scan, by unmapping the file's pages. They stay in the page cache.
  void release_pages();

 private:
  std::shared_ptr<BackendCore> core_;  // shared with tasks queued on the committer
  struct Pending;
  std::unique_ptr<Pending> pending_;  // the owner's side
};

// Maximum number of open views. It is above the number of threads and snapshot streams that a server can have. If all
// are taken, opening a view blocks until another one is closed.
inline constexpr size_t kReadersMax = 510;

// The index and term of the last applied log entry, as stored in Bucket::meta (BKT-03, BKT-09; etcd schema/cindex.go).
// Index 0 is never stored; reading returns 0 if there is none.
struct ConsistentIndex {
  uint64_t index = 0;
  uint64_t term = 0;
};
ConsistentIndex read_consistent_index(ReadView& view);
ConsistentIndex read_consistent_index(Engine::Reader& state);  // call it between begin() and end()
void put_consistent_index(Backend& backend, const ConsistentIndex& value);

}  // namespace holdfast::backend
