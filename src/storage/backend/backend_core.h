// BackendCore holds the state that a Backend's owner, its committer and its readers share: the commit queue, the
// batches in memory and the reader slots. A Batch holds writes that are committed together. Private to backend/.
//
// The owner is the executor that applies Raft entries and fills the pending batch. It *seals* the batch (closes it to
// further writes) and queues it for the committer, the executor that writes to the disk.
#pragma once

#include <array>
#include <atomic>
#include <bit>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backend/backend.h"
#include "backend/backend_maintenance.h"
#include "backend/engine.h"
#include "base/mutex.h"

namespace holdfast::backend {

// A batch of writes on their way to the disk. The owner fills it and seals it, the committer writes it, and it is freed
// when the last reader that uses it is done.
//
// Bucket::key grows by ascending revision. Its records are therefore an append-only array, which readers search without
// a lock while the owner appends. The other buckets are small ordered maps behind a mutex.
class Batch {
 public:
  struct Record {
    RevisionPair revision;
    const char* value;
    uint32_t value_bytes;
    bool tombstone;

    std::string_view view() const { return {value, value_bytes}; }
  };
  // The new value of each changed key; nullopt if the key was erased.
  using Changes = std::map<std::string, std::optional<std::string>, std::less<>>;

  // --- owner only, until the batch is sealed ---
  char* append(const RevisionKey& key, size_t value_bytes);
  void put(Bucket bucket, std::string_view key, std::optional<std::string_view> value);
  size_t operations() const { return operations_; }
  size_t record_bytes() const { return record_bytes_; }

  // --- any thread ---
  // The owner must fill in a value before readers learn its revision. (The store publishes its current revision after
  // the writes.)
  size_t record_count() const { return count_.load(std::memory_order_acquire); }
  const Record& record(size_t i) const {
    const size_t segment = std::bit_width(i / kFirstSegment + 1) - 1;
    return segments_[segment][i - kFirstSegment * ((size_t{1} << segment) - 1)];
  }
  // Returns the position of the first record at or above `revision`.
  size_t lower_bound(RevisionPair revision) const;
  const Record* find(RevisionPair revision) const;
  // Returns true if the batch changes the key. `value` is then its new value, or nullopt if the key was erased.
  bool find(Bucket bucket, std::string_view key, std::optional<std::string>& value) const;
  // Adds the batch's changes in [from, to) to `changes`, replacing older ones.
  void overlay(Bucket bucket, std::string_view from, std::string_view to, Changes& changes) const;

  // --- committer only, after sealing ---
  void write_to(Engine::Writer& writer) const;

 private:
  // Segment n holds kFirstSegment << n records. Records never move.
  static constexpr size_t kFirstSegment = 512;
  static constexpr size_t kSegments = 40;
  static constexpr size_t kBlockBytes = 64 << 10;

  char* allocate(size_t bytes);

  std::array<std::unique_ptr<Record[]>, kSegments> segments_;
  std::atomic<size_t> count_ = 0;
  std::vector<std::unique_ptr<char[]>> blocks_;
  char* free_ = nullptr;
  size_t free_bytes_ = 0;
  size_t operations_ = 0;
  size_t record_bytes_ = 0;

  mutable Mutex mutex_;
  std::array<Changes, kBucketCount> changes_ ABSL_GUARDED_BY(mutex_);
};

// The batches in memory that a reader must search before the engine, newest first: the pending batch, then the sealed
// ones. Immutable.
struct BatchSet {
  std::vector<std::shared_ptr<const Batch>> batches;  // other sets and the committer share these batches
};

// The slot of one open view. `batches` is a hazard pointer: the set that it points to is not freed.
struct alignas(64) ReaderSlot {
  std::atomic<bool> busy = false;
  std::atomic<const BatchSet*> batches = nullptr;
  std::unique_ptr<Engine::Reader> reader;  // created by the slot's holder when it first needs the engine
  bool seen = false;                       // used by the slot's holder: its bit in `slots_used_` is set
};

class BackendCore : public std::enable_shared_from_this<BackendCore> {
 public:
  BackendCore(std::unique_ptr<Engine> engine, const BackendOptions& options, const BackendEnvironment& environment);
  ~BackendCore();

  // One job for the committer. Jobs run in the order of submission.
  struct Work {
    std::shared_ptr<const Batch> batch;
    std::unique_ptr<SideBatch> side;
    // If set, the job requests a defragmentation, and this function receives the outcome.
    std::function<void(absl::Status)> defragmented;
    Engine* successor = nullptr;  // if set, its file replaces the database file (Backend::replace_engine())
    UniqueFunction<void(absl::Status)> on_engine_replaced;
    std::vector<Task> done;
    enum class Close : uint8_t { no, yes } close = Close::no;
    Backend::LastChanges last_changes = nullptr;
    bool held = false;  // true until the job's CommitBarrier lets it run
  };
  // Queues `work`. If `barrier` is set, this job and all later ones wait until the barrier releases it.
  void submit(Work work, const CommitBarrier& barrier = {});

  // Owner only. Makes `pending` the newest batch of the BatchSet that readers search. The previous pending batch is
  // sealed from then on, and the caller must submit() it.
  void add_batch(std::shared_ptr<const Batch> pending);
  bool queue_is_full() const { return sealed_waiting_.load(std::memory_order_acquire) >= sealed_max_; }
  // Runs `call` once the queue isn't full: immediately if that is so already, otherwise later on
  // the committer. Keeps one callback.
  void notify_on_capacity(std::function<void()> call);

  ReadView view();
  CommittedView committed_view();
  absl::StatusOr<uint32_t> hash(CommittedView view);

  // Committer only. Runs one step of BackendMaintenance and schedules the next.
  void run_maintenance();
  // Committer only. Commits the puts that `last_changes` (may be null) produces, then an empty transaction
  // (Engine::settle()). Ignores failures caused by a full disk or corruption.
  void settle(Backend::LastChanges last_changes);

  // Reserves a slot for a view until leave_slot(). Blocks while all slots are taken.
  ReaderSlot* take_slot();
  void leave_slot(ReaderSlot* slot);
  Engine::Reader& reader_of(ReaderSlot* slot);

  Engine& engine() { return *engine_; }
  const BackendEnvironment& environment() const { return environment_; }

  // The values that Backend's methods of the same names return.
  std::atomic<int64_t> size = 0;
  std::atomic<int64_t> size_in_use = 0;
  std::atomic<int64_t> quota_size = 0;
  std::atomic<bool> disk_full = false;
  std::atomic<bool> waits_for_space = false;
  std::atomic<bool> waits_for_rebuild = false;
  std::atomic<uint64_t> commits = 0;

 private:
  friend class Backend;
  void release_first_held();
  void run_one();
  static void refuse(Work& work);
  bool execute(Work& work);
  absl::StatusOr<RebuildProgress> rebuild(const RecordFormat& format, size_t bytes, std::vector<StoredRecord> offered);
  void retry_later(Work work);
  void try_again();
  void require(const absl::Status& committed);
  // Returns false if the disk is full, or if the file must be rebuilt first. Nothing has changed then.
  bool write(absl::FunctionRef<void(Engine::Writer&)> fill);
  void drop_batch(const std::shared_ptr<const Batch>& batch);
  void replace_set(std::unique_ptr<const BatchSet> next) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void publish_sizes();
  void check_disk_later();
  void close_replaced_files();
  // Visits the slots that were ever taken. These are few: about as many as threads that read at the same time.
  void visit_used_slots(absl::FunctionRef<void(const ReaderSlot&)> visit) const;

  const BackendEnvironment environment_;
  const QuotaSize counted_;
  const size_t sealed_max_;
  bool can_rebuild_;  // used by the committer only
  const std::unique_ptr<Engine> engine_;
  bool has_dropped_index_ = false;  // used by the committer only; see execute()
  bool checks_disk_ = false;        // used by the committer only
  uint64_t maintenance_generation_ =
      0;                 // used by the committer only; a step runs only if no other was planned after it
  bool closed_ = false;  // used by the committer only
  env::Histogram& commit_seconds_;
  env::Histogram& write_seconds_;
  env::Histogram& hash_seconds_;
  env::Gauge& total_bytes_;
  env::Gauge& file_bytes_;
  env::Gauge& in_use_bytes_;
  env::Gauge& open_readers_;
  BackendMaintenance maintenance_;

  std::atomic<const BatchSet*> current_;
  std::atomic<size_t> sealed_waiting_ = 0;

  Mutex mutex_;
  std::deque<Work> queue_ ABSL_GUARDED_BY(mutex_);
  bool retries_later_ ABSL_GUARDED_BY(mutex_) = false;  // the first job in queue_
  size_t postponed_runs_ ABSL_GUARDED_BY(mutex_) = 0;   // calls of run_one() while the first job had to wait
  std::function<void()> capacity_callback_ ABSL_GUARDED_BY(mutex_);
  std::unique_ptr<const BatchSet> owned_current_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<const BatchSet>> retired_
      ABSL_GUARDED_BY(mutex_);  // replaced sets that a slot still pointed to

  std::array<ReaderSlot, kReadersMax> slots_;
  // One bit for each slot, set before the slot's first holder stores a set in it. If replace_set() doesn't see the bit
  // yet, that holder will see the new set.
  std::array<std::atomic<uint64_t>, (kReadersMax + 63) / 64> slots_used_ = {};
  std::atomic<int> slot_waiters_ = 0;
  Mutex slot_mutex_;
  CondVar slot_left_;
};

}  // namespace holdfast::backend
