// The backend stores the data of mvcc, leases, alarms, auth and membership in ordered buckets. Writes are collected
// in memory and committed to disk in batches, in the background.
// A client's request waits for the Raft log only, not for the backend. After a crash, the entries above the stored
// consistent index are applied again from the Raft log (PUT-20, BKT-09, TRP-54; etcd server/storage/backend).
//
// Threads:
//  - The owner (the apply executor) writes: put, erase, append, entry_boundary, commit_at_boundary, force_commit.
//    Writes go to the pending batch. The batch is sealed only at an entry boundary, so each committed batch holds whole
//    entries and their consistent index (the commit hook adds it). No owner call waits for the disk.
//  - The committer (another executor) writes the sealed batches to the engine, in order, each in one durable
//    transaction. It retries while the disk is full. The process restarts on corruption, and exits on any other error.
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

// What counts towards the quota: the bytes in use, or all allocated ones, like in etcd. EngineSizes::padding_bytes
// never do.
enum class QuotaSize : uint8_t { in_use, allocated };

struct BackendOptions {
  env::Duration batch_interval = std::chrono::milliseconds(100);  // --backend-batch-interval
  size_t batch_limit = 10'000;                                    // --backend-batch-limit, operations
  QuotaSize quota_size = QuotaSize::in_use;
  Thresholds thresholds = {};
  bool maintains_itself = false;  // it scrubs the database, and defragments it when that is due
  // A smaller batch of keys and leases waits while it grows, for up to 100 intervals (docs/decisions/0105).
  size_t small_batch_bytes = 0;
};

struct BackendEnvironment {
  env::Executor& owner;
  env::Executor& committer;
  env::Process& process;
  env::Metrics& metrics;
  Logger& log;
  env::Executor* background = nullptr;  // closes replaced files; null: the committer does
};

// Delays a commit. It must run `commit` exactly once, on any thread, and in the order of the calls.
using CommitBarrier = std::function<void(Task commit)>;

class BackendCore;
class Batch;
struct BatchSet;
struct ReaderSlot;

// A consistent read of all buckets that includes the writes not yet committed. It contains every write made before it
// was opened; later writes may or may not appear.
// Opening costs tens of nanoseconds: the engine's snapshot is taken only when the batches in memory can't serve a
// read. Not thread-safe, but may move between threads. Returned bytes are valid until the view is destroyed.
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
  bool has_skipped_values() const;
  // Reports corruption that only the caller can see, such as a missing record. Returns the new status().
  const absl::Status& report_corruption(std::string_view what);

  // Reads Bucket::key. Returns nullopt for a tombstone, for an unknown revision, and after a failure.
  std::optional<std::string_view> get(RevisionPair revision);
  // Begins to load these records from the disk, all at once. Cheap if they are in memory already.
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

// Changes that don't belong to a log entry (physical compaction, index snapshot). They are committed as a transaction
// of their own.
struct SideBatch {
  struct Put {
    Bucket bucket;
    std::string key;
    std::string value;
  };
  std::vector<RevisionKey> erased;         // of Bucket::key
  std::vector<std::string> erased_chunks;  // of Bucket::index
  std::vector<Put> puts;                   // written after the erasures
  std::vector<Put> repairs;                // see Engine::Writer::repair()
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
  // Sets the function that runs after a batch is sealed. The batch, and all that is queued after it, waits for it.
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
  // Like force_commit(), but the writes then survive even the loss of the newer meta page (Engine::settle()).
  void force_commit_twice(Task done);
  // Number of operations in the pending batch.
  size_t pending_operations() const;

  // Returns true while Thresholds::sealed_batches wait for the disk and the pending one is full. The owner should then
  // stop applying entries and continue from when_uncongested(). If it continues anyway, nothing breaks: the pending
  // batch just grows.
  bool congested() const;
  // Runs `resume` on the owner's executor once congested() is false. Keeps one callback: a new one replaces the old.
  void when_uncongested(Task resume);

  // Commits everything, then runs `done` on the committer. No put(), erase() or append() is allowed after this call.
  // Views still work. Later side batches are dropped, and defragmentations fail with Unavailable: jobs on other threads
  // may still be running when a member stops.
  // `last_changes` (may be empty) runs on the committer after the last batch. What it adds is committed if the disk
  // allows it.
  using LastChanges = void (*)(Engine::Reader& state, SideBatch& side);
  void close(Task done, LastChanges last_changes = nullptr);

  // --- any thread ---

  ReadView view();
  CommittedView committed_view();

  // Queues `side` as a transaction of its own, after the batches sealed so far. `done` runs on the committer.
  void commit_side(SideBatch side, Task done);
  // Queues a defragmentation (MNT-05, BKT-14). Reads and writes continue meanwhile. `done` runs on the committer.
  void defragment(std::function<void(absl::Status)> done);

  // Replace the whole state, for example with a received snapshot; see Engine. resume_successor() returns the engine
  // for the new state. replace_engine() puts `successor` in the engine's place, after the batches sealed so far. `done`
  // runs on the committer, with Unavailable if this backend was closed before. Readers of this backend can continue,
  // but its later writes are lost when the process ends.
  absl::StatusOr<std::unique_ptr<Engine>> resume_successor(uint64_t id);
  void replace_engine(Engine& successor, UniqueFunction<void(absl::Status)> done);

  // Returns the CRC-32C over the names, keys and values of all buckets, without meta's term, consistent_index and
  // storageVersion (MNT-06). It covers the committed state only: call force_commit first. Reads everything, so don't
  // call it on the committer.
  // Errors: corrupt_read_error().
  absl::StatusOr<uint32_t> hash() { return hash(committed_view()); }
  absl::StatusOr<uint32_t> hash(CommittedView view);

  const CorruptionReport& corruption() const;
  [[noreturn]] void stop_for_repair(const absl::Status& corruption, Engine::NextOpen next = Engine::NextOpen::verifies);

  int64_t size() const;  // bytes, as of the last commit (BKT-15)
  int64_t size_in_use() const;
  int64_t quota_size() const;  // what BackendOptions::quota_size selects
  // True if the disk has only a small reserve left, for deletes and compactions.
  bool disk_full() const;
  // True while even the reserve isn't enough and a commit is being retried.
  bool waits_for_space() const;
  uint64_t commits() const;  // since start
  // Unmaps the pages that a large scan of Bucket::key has touched.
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
