// Store is the multi-version (MVCC) key-value store. Every put and delete adds a record to Bucket::key under a new
// revision, and an index in memory maps each key to its revisions (KV-01..31, BKT-11..13; etcd server/storage/mvcc).
//
// There is one writer (the *apply owner*: the executor that applies Raft entries); any thread may read. A read
// transaction is a snapshot: it sees the store at its revision, whatever is written or compacted meanwhile. Readers and
// the writer block each other only for short, bounded steps (Thresholds::index_step_keys).
//
// Errors that clients see are those of base/errors.h: `compacted`, `future_rev`. A read that its StopToken has
// ended returns the token's status. A read that needs a corrupt record returns backend::corrupt_read_error().
//
// To install a snapshot, open a new Store on the new Backend and destroy the old one when its last reader is done
// (BKT-16). A store can't be restored in place.
//
// ReadTxn and WriteTxn are the transactions, and TxnRead is their common interface. The store also compacts and hashes
// its history. It attaches keys to leases through a LeaseAttacher; NoLeases is one that does nothing.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/backend.h"
#include "base/log.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "base/types.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "limits/memory_budget.h"
#include "limits/stop_token.h"
#include "mvcc/compaction_delay.h"
#include "mvcc/key_value.h"

namespace holdfast::mvcc {

// Interface through which the store attaches keys to leases (etcd lease.Lessor: Attach, Detach, GetLease). Called only
// on the apply owner's executor: inside a write transaction, and while a store is opened.
class LeaseAttacher {
 public:
  virtual ~LeaseAttacher() = default;
  // Attaches `key` to `lease`. In a put, the caller must have checked that the lease exists (KV-21). While a store is
  // opened, an unknown lease is ignored.
  virtual void attach(LeaseId lease, std::string_view key) = 0;
  virtual void detach(LeaseId lease, std::string_view key) = 0;
  // Returns 0 if the key has no lease.
  virtual LeaseId lease_of(std::string_view key) const = 0;
};

// For stores without leases: does nothing.
class NoLeases : public LeaseAttacher {
 public:
  void attach(LeaseId, std::string_view) override {}
  void detach(LeaseId, std::string_view) override {}
  LeaseId lease_of(std::string_view) const override { return LeaseId(0); }
};

class KeyIndex;  // mvcc/key_index.h
class Pin;       // mvcc/pin.h
class StoreCore;

enum class RangeKind : uint8_t {
  pairs,      // keys with values and all fields
  keys_only,  // without values; only the records of keys with a lease are read (KV-07)
  indexed,    // from the index alone: like keys_only, but any lease is kSomeLease
  count_only  // no pairs (KV-06)
};
inline constexpr LeaseId kSomeLease(-1);

enum class Count : uint8_t {
  total,        // all keys of the range, whatever the limit (KV-05)
  up_to_limit,  // may stop counting at the limit
};

// Options of a range read. Its keys are given by `key` and `end` (KV-02): an empty `end` means only `key`; a single
// zero byte means all keys >= key; otherwise the range is [key, end), which is empty if end <= key.
struct RangeOptions {
  Revision revision;  // <= 0: the transaction's revision (KV-08)
  int64_t limit = 0;  // maximum number of pairs; <= 0: no limit
  RangeKind kind = RangeKind::pairs;
  Count count = Count::total;
  // Lets the caller cancel a long read; may be null. The read counts one StopToken::step() for each pair, for every
  // kSkippedKeysPerStep keys that it looks at without returning them, and for every kBytesPerStep bytes of a large value. If
  // the token says to stop, the read fails with the token's status (KV-15).
  limits::StopToken* stop = nullptr;
  // If set, pairs are read and visited only if this accepts them. It sees them as with RangeKind::indexed, under
  // the index's lock. The others are counted, but not towards `limit`. Single keys aren't filtered.
  const absl::FunctionRef<bool(const KeyValueView&)>* filter = nullptr;
  Revision modified_from = {};  // `filter` rejects all older pairs, so they needn't be looked at
  bool takes_last = false;      // `limit` selects the last pairs of the range; they still come in ascending order
};

inline constexpr size_t kSkippedKeysPerStep = 8;
inline constexpr size_t kBytesPerStep = 2048;

struct RangeSummary {
  int64_t count = 0;  // live keys of the range at that revision; with Count::up_to_limit at most the limit
  Revision revision;  // the store's current revision, as this transaction sees it (KV-09)
};
struct RangeResult {
  std::vector<KeyValue> pairs;
  int64_t count = 0;
  Revision revision;
};

// Called for each pair, in the order of keys. The view is valid only during the call.
using PairVisitor = absl::FunctionRef<void(const KeyValueView&)>;

// The common interface of read and write transactions.
class TxnRead {
 public:
  virtual ~TxnRead() = default;
  // For a read transaction: the current revision when it began. For a write transaction: the revision before its own
  // changes.
  virtual Revision revision() const = 0;
  // The revision of the last compaction, or -1 if there was none. Reading exactly at it is allowed.
  virtual Revision compacted_revision() const = 0;
  // Reads a range (see RangeOptions) and passes each pair to `visit` without copying it. range() returns copies.
  virtual absl::StatusOr<RangeSummary> visit(std::string_view key, std::string_view end, const RangeOptions& options,
                                             PairVisitor visit) = 0;
  // The revision that visit() reads by default: revision(), or revision() + 1 once the transaction has changes.
  virtual Revision result_revision() const { return revision(); }
  // Keeps `oldest` and all later revisions readable after the transaction. compacted_revision() <= oldest <=
  // revision().
  virtual std::shared_ptr<Pin> pin(Revision oldest) = 0;
  virtual const Thresholds& thresholds() const = 0;
  absl::StatusOr<RangeResult> range(std::string_view key, std::string_view end, const RangeOptions& options);
  // Returns the pair as this transaction sees it. A write transaction sees its own changes.
  std::optional<KeyValue> get(std::string_view key);
  // True if a read of this transaction has failed because of corruption. Check it after get(), which returns nullopt
  // for a corrupt record too.
  bool has_seen_corruption() const { return has_seen_corruption_; }

 protected:
  absl::StatusOr<RangeSummary> noting_corruption(absl::StatusOr<RangeSummary> summary) {
    if (!summary.ok() && backend::is_corrupt_read(summary.status())) has_seen_corruption_ = true;
    return summary;
  }

 private:
  bool has_seen_corruption_ = false;
};

// A read transaction: a snapshot of the store. Any thread, but one at a time. Keep it short: it delays the deletions of
// compactions that start while it exists.
class ReadTxn final : public TxnRead {
 public:
  ~ReadTxn() override;
  ReadTxn(const ReadTxn&) = delete;
  ReadTxn& operator=(const ReadTxn&) = delete;
  Revision revision() const override { return revision_; }
  Revision compacted_revision() const override { return compacted_; }
  absl::StatusOr<RangeSummary> visit(std::string_view key, std::string_view end, const RangeOptions& options,
                                     PairVisitor visit) override;
  std::shared_ptr<Pin> pin(Revision oldest) override;
  const Thresholds& thresholds() const override;
  // For internal reads, as opposed to client requests.
  void leave_out_of_metrics() { is_counted_ = false; }

 private:
  friend class Store;
  ReadTxn(StoreCore& core, const std::atomic<int64_t>& oldest);

  bool is_counted_ = true;
  StoreCore& core_;
  unsigned ticket_;
  Revision revision_;
  Revision compacted_;
};

// One change of a write transaction. Sub revisions count the changes from 0, in order (KV-26, TXN-11).
struct Change {
  // For a delete, create_revision, version and lease are 0, value is empty, and mod_revision is the deletion's
  // revision, as in etcd's DELETE events. `encoded` is the stored record; for a delete, that has no mod_revision.
  KeyValueView pair;
  RevisionPair revision;
  bool deleted = false;
};

// A write transaction. Apply owner only, one at a time, within one log entry. All its changes get the same revision,
// revision() + 1, and become visible to readers together, in end().
class WriteTxn final : public TxnRead {
 public:
  ~WriteTxn() override;  // calls end() if it wasn't called
  WriteTxn(const WriteTxn&) = delete;
  WriteTxn& operator=(const WriteTxn&) = delete;
  Revision revision() const override { return begin_revision_; }
  Revision compacted_revision() const override;
  // Sees the changes made so far. If options.revision <= 0, it reads at revision(), or at revision() + 1 once there are
  // changes.
  absl::StatusOr<RangeSummary> visit(std::string_view key, std::string_view end, const RangeOptions& options,
                                     PairVisitor visit) override;
  std::shared_ptr<Pin> pin(Revision oldest) override;
  const Thresholds& thresholds() const override;

  // Like get(), for a pair that the change depends on. All members must apply an entry identically, so this member
  // can't continue if the pair is corrupt: the process restarts to repair the database.
  std::optional<KeyValue> get_for_change(std::string_view key);
  // Stores the pair. This always creates a new revision, even if the value is the same (KV-20, TRP-14). `key` must not
  // be empty. The lease must exist or be 0; the key is detached from its old lease and attached to this one (KV-21).
  // Returns revision() + 1.
  Revision put(std::string_view key, std::string_view value, LeaseId lease);
  // Deletes the keys of the range in key order and detaches their leases (KV-26). Returns the number of deleted keys.
  int64_t delete_range(std::string_view key, std::string_view end);

  // The changes so far, for watchers. Their bytes stay valid until the backend's next entry boundary, even after end().
  std::span<const Change> changes() const { return changes_; }
  Revision result_revision() const override { return changes_.empty() ? begin_revision_ : begin_revision_ + 1; }
  // Makes the changes visible to readers. After it, only changes() and the revisions may be called.
  void end();

 private:
  friend class Store;
  explicit WriteTxn(StoreCore& core);
  void erase(std::string_view key);

  StoreCore& core_;
  Revision begin_revision_;
  absl::InlinedVector<Change, 1> changes_;
  // Number of operations, for the metrics (MET-24).
  uint32_t ranges_ = 0, puts_ = 0, deletes_ = 0;
  int64_t put_bytes_ = 0;
  bool ended_ = false;
};

struct HashResult {
  uint32_t hash = 0;
  Revision compact_revision;  // -1: never compacted
  Revision hash_revision;
  Revision current_revision;
  // False for a compacted store without a live key. As in etcd, its hash then includes older records, but the hash that
  // a compaction stores for the same revision may not.
  bool is_comparable = true;
  bool operator==(const HashResult&) const = default;
};
// The HashKV at a compaction's revision. The compaction computes it while it scans the records, before they are deleted
// (MNT-07).
struct CompactionHash {
  uint32_t hash = 0;
  Revision compact_revision;  // revision of the previous compaction
  Revision revision;
  bool operator==(const CompactionHash&) const = default;
};

struct StoreOptions {
  int compaction_batch_limit = 1000;  // --compaction-batch-limit: records read between two sleeps
  env::Duration compaction_sleep_interval = std::chrono::milliseconds(10);  // --compaction-sleep-interval
  Thresholds thresholds = {};
  // The budget for copying unread parts of large responses to memory before a compaction deletes their records (see
  // Pin). If null, nothing is copied. It must outlive the responses.
  limits::MemoryBudget* response_memory = nullptr;
  // The longest time that a compaction waits for clients to read such responses, and for watchers. It then aborts them.
  limits::Limit compaction_delay_ms = limits::Limits().compaction_delay_ms;
  // How often new records are added to the index snapshot, from which startup builds the key index (index_snapshot.h).
  // Startup reads the records that it doesn't cover in full, and fails if one is corrupt. 0: add them only when
  // Thresholds::index_snapshot_bytes have accumulated.
  env::Duration index_snapshot_interval = env::Duration(0);
  // The database's quota and the memory for the key index, which bound the history that is kept for watchers.
  int64_t database_bytes_max = INT64_MAX, index_bytes_max = INT64_MAX;
  bool paces_compaction = false;  // steps grow beyond compaction_batch_limit with the rate of writes
};

struct StoreEnvironment {
  env::Executor& background;  // the "bulk executor", which runs compactions; must not be the apply owner's executor
  env::Metrics& metrics;
  Logger& log;
};

class Store {
 public:
  // Builds the index from the backend's committed state and attaches the keys to their leases, in key order (BKT-11).
  // Resumes an interrupted compaction (TRP-56). Call it on the apply owner's executor. The backend and `leases` must
  // outlive the store. Returns DataLoss if a record is corrupt.
  static absl::StatusOr<std::unique_ptr<Store>> open(backend::Backend& backend, LeaseAttacher& leases,
                                                     const StoreOptions& options, const StoreEnvironment& environment);
  // Call it on the apply owner's executor, with no transaction open. A running compaction stops after its current step.
  ~Store();
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;

  // --- any thread ---

  // True if closing the store would abort responses that clients haven't read yet (mvcc/pin.h). Any thread.
  bool has_unread_responses() const;
  // Permanently stops compactions and other background work; reads still work. Call it when a snapshot has replaced
  // this store, but it stays open so that clients can finish reading their responses.
  void retire();

  ReadTxn read();
  // Like read(), but its compacted_revision() ignores compactions that haven't begun to delete. It is for watchers that
  // were accepted before them.
  ReadTxn read_retained();
  // While `oldest` exists, compactions above it postpone their deletions, for up to watcher_allowance().total.
  void retain(std::weak_ptr<const std::atomic<Revision>> oldest);
  CompactionDelay::Allowance watcher_allowance() const;
  const StoreOptions& options() const;
  // Shortens that allowance for the compactions that have been requested so far.
  void expedite_compactions(CompactionUrgency urgency);
  // Expedites the pending compactions for a request that needs their space.
  SpaceWait request_space(env::Instant now);
  // True if the database or the key index exceeds its maximum, and a pending compaction has yet to free its space.
  bool is_full_until_compacted() const;
  CompactionProgress compaction_progress(SpaceIn where) const;
  Revision current_revision() const;    // revision of the last finished write transaction; 1 for a new store
  Revision compacted_revision() const;  // -1: never compacted
  bool is_compacting() const;           // true until the last compaction has deleted its records
  // Returns how many keys a read of this range has to look at: also deleted ones that aren't compacted yet.
  uint64_t count_index_keys(std::string_view key, std::string_view end) const;

  // True if the store has had a key of Kubernetes since it was opened.
  bool is_used_by_kubernetes() const;

  // For the usage of prefixes (mvcc/usage.h). It also has the changes of a write transaction that hasn't ended.
  const KeyIndex& index() const;

  // Returns the key that was written at revision `record`, if that version is still in the index. Looks at all keys.
  std::optional<std::string> find_key(RevisionPair record) const;

  // True if one transaction has deleted a key and put it again at `revision`. Looks at the keys that have changed since.
  bool recreates_key_at(Revision revision) const;

  // Computes HashKV (BKT-13, MNT-07). Revision 0 means the current one. Scans the whole bucket: don't call it on the
  // apply owner's executor.
  absl::StatusOr<HashResult> hash_kv(Revision revision);
  // The newest kCompactionHashesMax hashes, ordered by revision.
  std::vector<CompactionHash> compaction_hashes() const;

  // Visits all changes with from <= main revision <= to, in order, until `visit` returns false.
  // Returns `compacted` if from < compacted_revision(), because some of the changes may be deleted.
  // For a delete, pair.mod_revision is set.
  absl::Status visit_changes(Revision from, Revision to, absl::FunctionRef<bool(const Change&)> visit);

  // --- apply owner ---

  WriteTxn write();
  // Loads the index entries of the keys that the next writes will use into the cache. Loading them together is faster
  // than one after the other. Affects only the speed. count <= kExpectedMax.
  static constexpr size_t kExpectedMax = 32;
  void expect(const std::string_view* keys, size_t count);

  // Compacts the store at `revision`: removes all older changes that aren't needed to read at `revision` or later
  // (KV-27..31). Reads at older revisions fail immediately. The compaction is scheduled durably with the current
  // entry's batch; the deletion then runs in the background and is resumed after a restart.
  // `physically_done` (may be empty) runs on the bulk executor when the deletion is finished and durable. If this
  // call returns `compacted`, it runs after the previous compactions (KV-29). If this call returns `future_rev`, it is
  // never called.
  absl::Status compact(Revision revision, Task physically_done);
  // Makes `revision`, which must be higher, the current one, and compacts there.
  void skip_to(Revision revision);

 private:
  explicit Store(std::shared_ptr<StoreCore> core);
  std::shared_ptr<StoreCore> core_;  // shared with tasks on the bulk executor
};

// Adds the records that an import has written since the last call to the index snapshot, so that the first start
// needn't read them. Then evicts them from the page cache, where they would displace the database that is in use.
// Does nothing until the database has grown by a quarter of Thresholds::index_snapshot_bytes. `bytes` carries the
// database size from call to call, and must be 0 at first. Only for the thread that commits to `engine`.
absl::Status index_imported_records(backend::Engine& engine, int64_t& bytes, const Thresholds& thresholds = {});

// Adds the records that the index snapshot doesn't cover yet (up to 64 MiB) to it. Pass it to Backend::close().
void index_last_records(backend::Engine::Reader& state, backend::SideBatch& side);
// Visits the records that a value of Bucket::index lists, with the keys that they put or delete, except for
// long keys. Visits nothing if it is corrupt.
void visit_indexed_records(std::string_view chunk,
                           absl::FunctionRef<void(const RevisionKey&, std::string_view key)> visit);
// True if the index snapshot has another checksum for this record of Bucket::key. Such a value must not replace a corrupt
// one, because the compaction hash wouldn't show the difference. May wait for the disk.
bool contradicts_index_snapshot(backend::Engine::Reader& state, std::string_view key, std::string_view value);

// Describes the stored records and the index snapshot to the backend, so that it can rebuild a corrupt file.
extern const backend::RecordFormat kRecordFormat;

// etcd hashStorageMaxSize.
inline constexpr size_t kCompactionHashesMax = 10;

}  // namespace holdfast::mvcc
