// StoreCore holds the state that the store's transactions, its compactor and its background tasks share. ReaderGate
// tracks active readers, so that a compaction can wait for those that started before it. StoreMetrics holds the store's
// metrics. Private to mvcc/.
//
// The apply owner is the executor that applies Raft entries. The bulk executor is StoreEnvironment::background.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "base/mutex.h"
#include "env/metrics.h"
#include "mvcc/compaction_pace.h"
#include "mvcc/compactor.h"
#include "mvcc/key_counter.h"
#include "mvcc/key_index.h"
#include "mvcc/pin.h"
#include "mvcc/store.h"

namespace holdfast::mvcc {

// Tracks active readers, so that compaction can wait for those that started before a certain moment. Readers count
// themselves on one of two sides. Compaction publishes its revision, switches the side with turn(), and deletes once
// the old side is empty. Readers on the new side already know the compacted revision and don't read what is deleted.
class ReaderGate {
 public:
  // Registers a reader and returns a ticket for leave(). What the reader loads afterwards is at least as new as what
  // was stored before the last turn(). Any thread.
  unsigned enter() {
    const unsigned stripe = stripe_of_thread();
    while (true) {
      const unsigned side = turns_.load(std::memory_order_seq_cst) & 1;
      std::atomic<int64_t>& inside = stripes_[stripe].inside[side];
      inside.fetch_add(1, std::memory_order_seq_cst);
      if ((turns_.load(std::memory_order_seq_cst) & 1) == side) return stripe << 1 | side;
      inside.fetch_sub(1, std::memory_order_seq_cst);
    }
  }
  void leave(unsigned ticket) { stripes_[ticket >> 1].inside[ticket & 1].fetch_sub(1, std::memory_order_seq_cst); }

  // Switches the side for new readers. Only one thread may call it, and only if old_side_is_empty().
  void turn() { turns_.fetch_add(1, std::memory_order_seq_cst); }
  bool old_side_is_empty() const {
    const unsigned old_side = (turns_.load(std::memory_order_seq_cst) + 1) & 1;
    for (const Stripe& stripe : stripes_)
      if (stripe.inside[old_side].load(std::memory_order_seq_cst) != 0) return false;
    return true;
  }

 private:
  static constexpr unsigned kStripes = 32;  // so that different threads rarely share a cache line
  struct alignas(64) Stripe {
    std::atomic<int64_t> inside[2] = {};
  };
  static unsigned stripe_of_thread() {
    static thread_local char anchor;
    return static_cast<unsigned>((reinterpret_cast<uintptr_t>(&anchor) * 0x9E3779B97F4A7C15u) >> 40) % kStripes;
  }

  std::atomic<unsigned> turns_ = 0;
  std::array<Stripe, kStripes> stripes_;
};

// The metrics of the store (MET-24, MET-26..28). Private to mvcc/.
struct StoreMetrics {
  explicit StoreMetrics(env::Metrics& metrics);

  env::Counter& ranges;
  env::Counter& puts;
  env::Counter& deletes;
  env::Counter& txns;
  env::Gauge& keys;
  env::Gauge& put_bytes;
  env::Gauge& current_revision;
  env::Gauge& compact_revision;
  env::Histogram& hash_revision_seconds;
  env::Histogram& index_compaction_pause_ms;
  env::Histogram& db_compaction_pause_ms;
  env::Histogram& db_compaction_total_ms;
  env::Gauge& db_compaction_last;
  env::Counter& db_compaction_keys;
};

// Returns what the index knows of a pair (KV-07).
inline KeyValueView indexed_pair(std::string_view key, const KeyVersions::State& state) {
  return {.key = key,
          .create_revision = Revision(state.created),
          .mod_revision = Revision(state.modified.main),
          .version = state.version,
          .lease = state.has_lease ? kSomeLease : LeaseId()};
}

class StoreCore : public std::enable_shared_from_this<StoreCore> {
 public:
  StoreCore(backend::Backend& backend, LeaseAttacher& leases, const StoreOptions& options,
            const StoreEnvironment& environment)
      : backend(backend),
        leases(leases),
        options(options),
        environment(environment),
        metrics(environment.metrics),
        index(options.thresholds),
        compactor(*this) {}

  // Builds the index from the backend and resumes an interrupted compaction.
  absl::Status restore();
  absl::Status compact(Revision revision, Task physically_done);
  void skip_to(Revision revision);
  // Returns the used fraction of StoreOptions::database_bytes_max or index_bytes_max. Any thread.
  double fullness(SpaceIn where) const;
  // Implements TxnRead::visit(). `now` and `oldest` are the current and the compacted revision that the transaction
  // sees.
  absl::StatusOr<RangeSummary> visit(std::string_view key, std::string_view end, const RangeOptions& range, int64_t now,
                                     int64_t oldest, PairVisitor visit);
  // Reads a record that the index names. If it returns false, the view's status says why.
  static bool read(backend::ReadView& view, RevisionKey record, KeyValueView& pair);
  // Returns the beginning of the last `count` keys of a range. The result is void if `stop`, which may be null, says so.
  std::string start_of_last(std::string_view key, std::string end, int64_t at, int64_t count,
                            limits::StopToken* stop) const;
  // Visits the changes from `position` to the end of revision `last`, which must be safe from compaction.
  absl::Status visit_changes(RevisionPair position, int64_t last, absl::FunctionRef<bool(const Change&)> visit);
  absl::StatusOr<HashResult> hash_kv(Revision revision);
  std::vector<RevisionPair> keep_list(int64_t at);  // of KeyVersions::keep() for all keys
  void add_hash(const CompactionHash& hash);
  std::vector<CompactionHash> hashes();
  // Counts newly written bytes, and requests an extension of the index snapshot (index_snapshot.h) each time they reach
  // Thresholds::index_snapshot_bytes. Apply owner only.
  void add_uncovered_bytes(uint64_t bytes);
  // Unmaps the database's pages after a background scan, to reduce resident memory. Does nothing if there were many
  // reads since the last call, because further reads would cause page faults.
  void release_unused_pages();

  // Run a compactor step on the bulk executor. No step runs after stop() has returned.
  void post_step(void (Compactor::*step)());
  void post_step_after(env::Duration delay, void (Compactor::*step)());
  // Runs `call(compactor)` as a step.
  template <class Call>
  void post_call(Call call) {
    environment.background.post([self = shared_from_this(), call = std::move(call)]() mutable {
      MutexLock lock(self->step_mutex_);
      if (!self->stopped_) call(self->compactor);
    });
  }
  // Calls stop_compactions() and revokes all pins.
  void stop();
  // Waits for the running compactor step and prevents further steps. Unfinished jobs never run their `done`.
  void stop_compactions();

  backend::Backend& backend;
  LeaseAttacher& leases;
  const StoreOptions options;
  const StoreEnvironment environment;
  StoreMetrics metrics;
  KeyIndex index;
  const size_t index_step_cost = 1 + options.thresholds.index_step_keys / kSkippedKeysPerStep;  // for a StopToken
  KeyCounter counter{index, index_step_cost};
  ReaderGate gate;
  Pins pins;
  CompactionDelay delay{std::chrono::milliseconds(options.compaction_delay_ms.value)};
  CompactionPace pace;

  // Written by the apply owner. A reader must enter the gate before it loads these two.
  std::atomic<int64_t> current = 1;
  std::atomic<int64_t> compacted = -1;
  // Revision of the last compaction whose deletions are durable; -1 if there is none. Written by the compactor.
  std::atomic<int64_t> finished = -1;
  std::atomic<int64_t> index_compacted = -1;  // likewise, for the deletions from the index
  std::atomic<env::Instant> compaction_advanced_at = env::Instant();
  // Revision of the last compaction that may have begun to delete. Written by the compactor; read inside the gate.
  std::atomic<int64_t> retained = -1;
  std::atomic<bool> is_used_by_kubernetes = false;
  std::atomic<int> recent_hashes = 0;  // pending calls of Compactor::release_hashed_pages()
  // Tombstones of keys that weren't alive, which the index omits. Used by restore(), and then by the compactor.
  std::vector<RevisionPair> unindexed;

  Compactor compactor;

 private:
  // Returns the bytes that the index snapshot didn't cover.
  absl::StatusOr<uint64_t> restore_records(std::vector<std::pair<std::string, LeaseId>>& leased);
  absl::Status scan_records(RevisionPair position, int64_t last,
                            absl::FunctionRef<bool(const RevisionKey&, std::string_view value)> visit);
  absl::StatusOr<RangeSummary> visit_one(std::string_view key, const RangeOptions& range, int64_t at, int64_t now,
                                         PairVisitor visit);
  // Returns the number of visited pairs.
  absl::StatusOr<int64_t> visit_pairs(std::string from, std::string_view end, const RangeOptions& range, int64_t at,
                                      PairVisitor visit);

  static constexpr int kManyReads = 100'000;
  env::Instant reads_since_ = environment.background.now();  // used by the compactor
  std::atomic<int> recent_reads_ = 0;                        // stops at about kManyReads
  uint64_t uncovered_bytes_ = 0;
  bool has_old_chunks_ = false;              // when the store was opened
  std::atomic<int64_t> complete_after_ = 1;  // no record of a later revision is known to be missing
  Mutex step_mutex_;                         // held by every background step
  bool stopped_ ABSL_GUARDED_BY(step_mutex_) = false;
  Mutex hash_mutex_;
  std::vector<CompactionHash> hashes_ ABSL_GUARDED_BY(hash_mutex_);  // by revision, at most kCompactionHashesMax
};

}  // namespace holdfast::mvcc
