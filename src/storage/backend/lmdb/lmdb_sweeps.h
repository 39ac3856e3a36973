// Scrub verifies all records of an LMDB file, and PackedCopy copies them into a new, densely packed file. Both are
// sweeps: incremental scans that run in small steps between commits. Instead of holding a snapshot, a sweep remembers
// its position and is notified of changes to the records that it has passed. It uses file reads, because mapped pages
// would count towards the process's resident memory. Only the writer thread may use them. Private to backend/.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "backend/lmdb/lmdb_env.h"

namespace holdfast::backend {

// The progress of a sweep.
struct SweepPosition {
  bool has_passed(size_t other_tree, std::string_view other_key) const {
    return other_tree < tree || (other_tree == tree && other_key <= key);
  }
  // Visits the next records of `tree`, and subtracts their sizes from the budget `bytes` until it is 0. Returns true at
  // the end of the tree. `stored` is a value followed by its checksum.
  absl::StatusOr<bool> advance(const lmdb::FileState& state, size_t& bytes,
                               absl::FunctionRef<absl::Status(lmdb::TreeCursor&, std::string_view stored)> visit);
  // Moves to a record that the caller has visited, and subtracts its size from `bytes`.
  void pass(std::string_view visited, size_t value_bytes, size_t& bytes);

  size_t tree = 0;
  std::string key;  // the last one visited; empty: none
};

class Scrub {
 public:
  // Call it for each put or erase, and then end_transaction(). `tree` is the index of the LMDB B-tree. `change` is the
  // new record's digest minus the old one's.
  void on_change(size_t tree, std::string_view key, const lmdb::Digest& change);
  void end_transaction(bool committed);

  struct Findings {
    std::vector<std::string> records;  // keys of the corrupt values in Bucket::key
    std::vector<std::string> chunks;   // keys of the corrupt values in Bucket::index
  };
  // Verifies about `bytes` more of the records. Returns true at the end of a pass over the whole file. Corruption other
  // than that in `findings` is an error, which also ends the pass.
  absl::StatusOr<bool> step(const lmdb::FileState& state, size_t bytes, Findings& findings);

  // The position as bytes; empty at the beginning of a pass.
  std::string position() const;
  // Continues from another Scrub's position. This pass can't notice missing records in the tree of that position.
  void resume(std::string_view position);

 private:
  absl::StatusOr<bool> check(const lmdb::FileState& state, size_t bytes, Findings& findings);

  SweepPosition position_;
  lmdb::Digest found_;  // of the current tree, up to the position
  lmdb::Digest pending_;
  bool is_resumed_ = false;  // in the middle of the current tree
};

// The copy that a defragmentation writes. Call on_change() for each change to the source file while it is being copied.
// A corrupt value is copied with its old checksum, so that it is still detected as corrupt.
class PackedCopy {
 public:
  explicit PackedCopy(std::shared_ptr<LmdbEnv> target) : target_(std::move(target)) {}
  virtual ~PackedCopy() = default;

  void on_change(size_t tree, std::string_view key, const lmdb::Digest& change);
  // Copies the records that have changed, and copies or verifies about `bytes` of further records. Returns true when
  // the copy has exactly the records of `state`, and has been read back; with Sync::yes, from the disk.
  absl::StatusOr<bool> step(const lmdb::FileState& state, size_t bytes, Sync sync);
  const std::shared_ptr<LmdbEnv>& target() const { return target_; }
  // The keys and sizes of the values in Bucket::key that were written with a wrong checksum.
  using CorruptValues = std::map<std::string, size_t, std::less<>>;
  const CorruptValues& corrupt_values() const { return corrupt_values_; }

 protected:
  virtual absl::Status copy_changed(size_t tree, const std::string& key, lmdb::TreeCursor& cursor, LmdbWriter& writer);
  // Continues with the tree at position_. Returns true at its end.
  virtual absl::StatusOr<bool> copy_tree(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer);
  // Called in each step after the last tree. Returns true if the copy has the records of `state`.
  virtual absl::StatusOr<bool> complete(const lmdb::FileState& state, size_t bytes);
  absl::Status write(absl::FunctionRef<void(LmdbWriter&)> fill);

  SweepPosition position_;
  CorruptValues corrupt_values_;

 private:
  absl::Status put(size_t tree, lmdb::TreeCursor& cursor, std::string_view stored, LmdbWriter& writer);
  absl::Status copy(const lmdb::FileState& state, size_t bytes, LmdbWriter& writer);
  absl::StatusOr<bool> read_back(size_t bytes, Sync sync);

  const std::shared_ptr<LmdbEnv> target_;             // shared with the engine once it is complete
  std::set<std::pair<size_t, std::string>> changed_;  // records before the position, with their trees
  size_t added_bytes_ = 0;                            // since the last step
  bool is_dirty_ = false;                             // the target needs an fsync
  std::optional<Scrub> read_back_;
};

}  // namespace holdfast::backend
