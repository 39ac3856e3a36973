// KeyIndex maps each key to its revisions (etcd server/storage/mvcc/index.go).
//
// Any thread reads, the executor that applies Raft entries writes, and compaction runs on a third thread. Every method
// holds the lock for at most one *step* (Thresholds::index_step_keys keys). Longer scans release it after each step and
// continue after the last key. A reader at a fixed revision still sees a consistent snapshot: later changes have higher
// revisions, and the store compacts the index only when no reader of older revisions is left.
//
// put() and tombstone() don't wait for a scan. While one holds the tree, changes are deferred to a small table,
// in which get() finds them. The next write that finds the tree free merges them, or else a scan that needs them
// (docs/decisions/0106).
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "base/mutex.h"
#include "base/thresholds.h"
#include "mvcc/key_tree.h"
#include "mvcc/key_versions.h"

namespace holdfast::mvcc {

class KeyIndex {
 public:
  explicit KeyIndex(const Thresholds& thresholds)
      : step_keys_(thresholds.index_step_keys), prefetch_keys_(thresholds.index_prefetch_keys) {}

  // Finds the key's state at main revision `at`. Returns false if the key didn't exist then.
  bool get(std::string_view key, int64_t at, KeyVersions::State& state) const;
  // prefetch() loads the entries of up to kPrefetchMax keys into the CPU cache. It affects only the speed.
  static constexpr size_t kPrefetchMax = KeyTree::kPrefetchMax;
  void prefetch(const std::string_view* keys, size_t count) const;

  // The key's state before a put. It is needed for the new record.
  struct Before {
    bool existed = false;  // the key was alive: its newest revision wasn't a tombstone
    int64_t created = 0;
    int64_t version = 0;
  };
  Before put(std::string_view key, RevisionPair revision, size_t value_bytes = 0, bool has_lease = false);
  // Returns false if the key isn't alive.
  bool tombstone(std::string_view key, RevisionPair revision);

  enum class Step : uint8_t { more, end };
  // Visits one step of keys from `from` (inclusive) to `end` (see before_end) and calls `found` for those
  // alive at `at`. `found` runs under the lock and must be short; it returns false to end the scan. If the result is
  // Step::more, `from` is set to where the next step must start.
  using Found = absl::FunctionRef<bool(const KeyVersions&, const KeyVersions::State&)>;
  // It may skip keys that were last modified before `modified_from`.
  Step visit(std::string& from, std::string_view end, int64_t at, Found found, int64_t modified_from = 0) const;
  // Like visit(), but in descending order, so it is `end` that moves.
  Step visit_back(std::string_view from, std::string& end, int64_t at, Found found) const;
  // Takes one step like visit(), but only adds the number of keys to `count`. It looks only at the ends of the range, and
  // at the leaves that have changed after `at`.
  Step count_alive(std::string& from, std::string_view end, int64_t at, int64_t& count) const;
  // Takes one step like visit(), but only adds the number of keys to `count`, including deleted keys.
  Step count(std::string& from, std::string_view end, uint64_t& count) const;
  // Takes one step like visit(), and reports the keys that have changed at revision `first` or later. They have all
  // their changes up to `last`. An empty `end` selects only the key `from`.
  Step visit_changed(std::string& from, std::string_view end, int64_t first, int64_t last,
                     KeyTree::Visitor found) const;

  // Returns the total Usage of the keys in [from, end), in logarithmic time. It doesn't wait for scans.
  Usage usage(std::string_view from, std::string_view end) const;
  Usage usage_of_prefix(std::string_view prefix) const { return usage(prefix, prefix_end(prefix)); }
  // The sum of revision_bytes() over all put() and tombstone() calls. Its increase between two moments is an upper
  // bound for the growth of any range's usage.
  int64_t written_bytes() const { return written_bytes_.load(std::memory_order_acquire); }
  // Receives the usage of a sub-prefix or of a single key.
  using FoundUsage = absl::FunctionRef<void(std::string_view name, const Usage&)>;
  // Takes one step like visit(), and reports each sub-prefix `depth` levels below `prefix` (see UsageQuery), and each
  // key that is in no such sub-prefix. `from` must start with `prefix`.
  Step visit_prefixes(std::string& from, std::string_view prefix, size_t depth, FoundUsage found) const;
  // Takes one step like visit(), and reports each key that has more than `revisions` revisions.
  Step visit_revised(std::string& from, std::string_view end, int64_t revisions, FoundUsage found) const;

  // One step of a compaction; see KeyVersions::compact(). It looks only at the leaves that have history.
  Step compact(std::string& from, int64_t at, std::vector<RevisionPair>& removed);
  // Takes one step over all keys, and appends the results of KeyVersions::keep().
  Step keep(std::string& from, int64_t at, std::vector<RevisionPair>& kept) const;

  // Adds records that were read from the backend, in the order of their revisions. Calls `ignored` for the tombstone of
  // a key that isn't alive; the index skips it.
  struct Record {
    RevisionPair revision;
    bool tombstone = false;
    int64_t created = 0;  // 0 for a tombstone, as is `version`
    int64_t version = 0;
    size_t value_bytes = 0;
    bool has_lease = false;
  };
  static constexpr size_t kRestoreMax = kPrefetchMax;
  void restore(const std::string_view* keys, const Record* records, size_t count,
               absl::FunctionRef<void(const Record&)> ignored);

  size_t size() const;
  size_t memory_bytes() const { return tree_.memory_bytes(); }  // an estimate; takes no lock
  int64_t alive() const {
    return alive_.load(std::memory_order_relaxed);
  }  // keys whose newest revision isn't a tombstone
  void check() const;  // for tests
  // For tests: calls `visit` with every entry, holding the lock once for all of them.
  void visit_entries(KeyTree::Visitor visit) const;

 private:
  // A tombstone has version 0.
  struct DeferredChange : KeyVersions::State {
    size_t value_bytes = 0;
  };
  using Deferred = absl::InlinedVector<DeferredChange, 1>;  // of one key, in order

  bool find(std::string_view key, int64_t at, KeyVersions::State& state) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  void defer(std::string_view key, const DeferredChange& change) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // The caller must also hold scan_mutex_ for writing.
  void merge_deferred() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Makes sure that the tree has all changes up to `at`.
  void prepare_scan(int64_t at) const;
  // Takes one step of a scan that needs the changes up to `at`.
  Step scan(std::string& from, std::string_view end, int64_t at, KeyTree::Filter enters, KeyTree::Visitor visit) const;
  bool restore_one(KeyVersions& entry, const Record& record) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const size_t step_keys_;
  const size_t prefetch_keys_;
  // Either lock allows reading the tree, and a change needs both. Nobody waits for the first while holding the second.
  mutable WriterPriorityMutex scan_mutex_;
  mutable WriterPriorityMutex mutex_;
  mutable KeyTree tree_;
  mutable absl::flat_hash_map<std::string, Deferred> deferred_ ABSL_GUARDED_BY(mutex_);
  mutable size_t deferred_changes_ ABSL_GUARDED_BY(mutex_) = 0;
  mutable std::atomic<int64_t> complete_to_ = INT64_MAX;  // a scan at a higher revision must merge first
  std::atomic<int64_t> alive_ = 0, written_bytes_ = 0;
};

// The end of a range that contains all keys from its beginning on (KV-02).
inline constexpr std::string_view kNoEnd("\0", 1);

// Returns true if `key` is before `end`.
inline bool before_end(std::string_view key, std::string_view end) { return end == kNoEnd || key < end; }

}  // namespace holdfast::mvcc
