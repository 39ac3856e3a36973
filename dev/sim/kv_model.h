// Reference model of the key-value store, against which client histories are checked (KV-02..09, KV-20, KV-26,
// TXN-05..11; etcd tests/robustness/model). Each change creates the next revision. All versions are kept, and changes
// can be undone, because the checker tries different orders.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::sim {

struct KvPair {
  std::string key;
  std::string value;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  int64_t version = 0;

  bool operator==(const KvPair&) const = default;
};

enum class KvKind : uint8_t { put, range, delete_range, txn, compact };

struct KvCompare {
  enum class Target : uint8_t { version, create, mod, value };
  enum class Result : uint8_t { equal, greater, less, not_equal };
  std::string key;
  Target target = Target::mod;
  Result result = Result::equal;
  int64_t number = 0;
  std::string value;

  bool operator==(const KvCompare&) const = default;
};

// The range is [key, end). An empty `end` means the single key; "\0" means all keys from `key` on.
struct KvOp {
  KvKind kind = KvKind::range;
  std::string key;
  std::string end;
  std::string value;                // put
  bool prev_kv = false;             // put, delete_range
  bool serializable = false;        // range: may read a stale state
  int64_t limit = 0;                // range
  int64_t revision = 0;             // range: 0 = latest; compact: the revision to compact to
  std::vector<KvCompare> compares;  // txn
  std::vector<KvOp> then_ops;
  std::vector<KvOp> else_ops;
  bool descending = false;                   // range
  std::optional<KvCompare::Target> sort_by;  // range: instead of the key, which then decides ties

  bool operator==(const KvOp&) const = default;
  // Returns true if the operation may change the store.
  bool writes() const;
};

struct KvResult {
  int64_t revision = 0;            // of the store, after the operation
  bool succeeded = false;          // txn
  int64_t count = 0;               // range: number of matching keys; delete_range: number of deleted keys
  bool more = false;               // range
  std::vector<KvPair> pairs;       // range; put and delete_range with prev_kv
  std::vector<KvResult> children;  // txn; without revisions

  bool operator==(const KvResult&) const = default;
  // Returns true if the operation created a new revision.
  bool changed(const KvOp& op) const;
};

class KvModel {
 public:
  int64_t revision() const { return revision_; }

  // Applies any operation but compact. A range's revision must exist: 0 < revision <= revision().
  KvResult apply(const KvOp& op);
  // Returns the result that the operation would have at `revision`, without changing the model.
  KvResult read(const KvOp& op, int64_t revision) const;
  // Undoes all changes after `revision`.
  void rollback(int64_t revision);

  std::vector<KvPair> pairs() const;                      // all current pairs
  std::optional<KvPair> get(std::string_view key) const;  // now
  // Hash of the current state. Two states with the same hash give the same results for all later operations, except
  // reads of past revisions.
  uint64_t hash() const { return hash_at(revision_); }
  // Hash of the state at `revision`, which must be one that rollback() can return to.
  uint64_t hash_at(int64_t revision) const;
  // Keys changed by the last revision, once per change.
  const std::vector<std::string>& last_changed() const { return log_.back().keys; }

  // Serializes the whole state, for test harnesses that store it between steps.
  std::string serialize() const;
  static KvModel deserialize(std::string_view bytes);

 private:
  struct Version {
    int64_t mod = 0;
    int64_t create = 0;
    int64_t version = 0;  // 0: deleted
    std::string value;
    uint64_t hash = 0;  // of the key and this version; 0 if deleted
  };
  using Versions = std::vector<Version>;  // ascending

  static uint64_t hash_of(const std::string& key, const Version& version);
  static const Version* live_at(const Versions& versions, int64_t revision);
  KvPair pair_of(const std::string& key, const Version& version) const;
  std::map<std::string, Versions>::const_iterator range_end(const KvOp& op) const;
  bool holds(const KvCompare& compare) const;
  KvResult apply_at(const KvOp& op, int64_t revision);
  void put(const KvOp& op, int64_t revision, KvResult& result);
  void delete_range(const KvOp& op, int64_t revision, KvResult& result);

  int64_t revision_ = 1;  // a store begins at 1
  std::map<std::string, Versions> keys_;
  uint64_t live_hash_ = 0;  // sum over all live pairs, independent of order
  // The keys that each revision changed, for rollback; log_[i] belongs to first_ + i.
  struct Change {
    std::vector<std::string> keys;
    uint64_t hash_before = 0;  // live_hash_
  };
  std::vector<Change> log_;
  int64_t first_ = 2;
  std::vector<std::string> changed_;
};

std::string describe(const KvOp& op);
std::string describe(const KvResult& result);

}  // namespace holdfast::sim
