// KeyVersions holds the revisions of one key in the key index (etcd server/storage/mvcc/key_index.go). No I/O.
//
// A key's history is a list of generations. A generation begins when the key is created and ends with a tombstone; the
// next put begins a new one. Most keys have only one revision, so an entry is a single allocation with the key's bytes
// and its newest revision. Older revisions are in a second allocation.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "absl/functional/function_ref.h"
#include "backend/engine.h"
#include "mvcc/usage.h"

namespace holdfast::mvcc {

using backend::RevisionPair;

class KeyVersions {
 public:
  struct Deleter {
    void operator()(KeyVersions* entry) const { destroy(entry); }
  };
  using Pointer = std::unique_ptr<KeyVersions, Deleter>;

  // Returns an entry without a revision. The next call must be put, restore or restore_tombstone.
  static Pointer create(std::string_view key);
  static void destroy(KeyVersions* entry);
  KeyVersions(const KeyVersions&) = delete;
  KeyVersions& operator=(const KeyVersions&) = delete;

  std::string_view key() const { return {key_, key_bytes_}; }
  // Loads the entry into the cache.
  void prefetch() const {
    constexpr size_t kLineBytes = 64;
    __builtin_prefetch(this);
    __builtin_prefetch(reinterpret_cast<const char*>(this) + kLineBytes);
  }
  // Returns false if the newest revision is a tombstone.
  bool alive() const { return !ended_; }
  RevisionPair newest() const { return {mod_main_, mod_sub_}; }

  struct State {
    RevisionPair modified;
    int64_t created = 0;
    int64_t version = 0;
    bool has_lease = false;
  };
  // Returns the key's state at main revision `at`, or false if the key didn't exist then.
  bool get(int64_t at, State& state) const;

  // `revision` must be above all earlier ones.
  void put(RevisionPair revision, size_t value_bytes = 0, bool has_lease = false);
  // Returns false and changes nothing if the key isn't alive.
  bool tombstone(RevisionPair revision);
  // Initialise a new entry from the key's oldest record in the backend. Earlier revisions may have been compacted.
  void restore(RevisionPair modified, int64_t created, int64_t version, size_t value_bytes = 0, bool has_lease = false);
  void restore_tombstone(RevisionPair modified);

  enum class Left : uint8_t { something, nothing };
  // Removes the revisions that aren't needed to read at `at` or later, and appends them to `removed`. All changes
  // exactly at `at` stay, even a tombstone (KV-30). If the result is `nothing`, the caller must remove the entry.
  // If one transaction deleted the key and put it again, the put stays. etcd keeps the tombstone in this case, loses
  // the value, and crashes when the key is read.
  Left compact(int64_t at, std::vector<RevisionPair>& removed);
  // Returns the newest revision <= `at`, unless it is a tombstone: hashes leave it out (BKT-13, VD-07). Like etcd,
  // they also leave out a put that follows a tombstone at `at`.
  std::optional<RevisionPair> keep(int64_t at) const;

  size_t revision_count() const { return (older_ ? older_->revisions.size() : 0) + 1; }
  // The size of the entry's allocations, with average spare capacity. 0 until it has a revision.
  size_t memory_bytes() const {
    if (mod_main_ == 0) return 0;
    const size_t own = sizeof(*this) + key_bytes_;
    if (!older_) return own;
    return own + sizeof(Older) +
           (older_->revisions.size() * sizeof(Past) + older_->ended.size() * sizeof(Ended)) * 3 / 2;
  }
  Usage usage() const {
    if (mod_main_ == 0) return {};
    const int64_t newest = revision_bytes(key_bytes_, value_bytes_);
    return {ended_ ? 0 : 1, static_cast<int64_t>(revision_count()), ended_ ? 0 : newest,
            newest + (older_ ? older_->bytes : 0)};
  }

  // A put or a delete. The sizes are those of revision_bytes().
  struct Change {
    backend::RevisionKey id;
    int64_t bytes;
    int64_t previous_bytes;  // of the pair at the main revision before; 0 if there is none
  };
  // Visits the changes from main revision `from` on, in order, until `visit` returns false.
  void visit_changes(int64_t from, absl::FunctionRef<bool(const Change&)> visit) const;

 private:
  struct Past {
    int64_t main;
    uint32_t sub : 31;
    uint32_t has_lease : 1;
    uint32_t tombstone : 1;
    uint32_t value_bytes : 31;
  };
  // A generation that was ended by a tombstone in Older::revisions.
  struct Ended {
    size_t tombstone;  // its position in Older::revisions
    // The other fields describe the generation.
    int64_t created;
    int64_t version;  // of the last put
  };
  struct Older {
    int64_t bytes = 0;                       // as in Usage
    absl::InlinedVector<Past, 1> revisions;  // ascending
    std::vector<Ended> ended;                // ascending
  };
  explicit KeyVersions(size_t key_bytes) : key_bytes_(static_cast<uint32_t>(key_bytes)) {}
  ~KeyVersions() = default;
  Past at_position(size_t i) const {
    if (older_ && i < older_->revisions.size()) return older_->revisions[i];
    return {mod_main_, mod_sub_, has_lease_, ended_, value_bytes_};
  }
  void push_newest_to_older();
  std::optional<size_t> newest_at(int64_t at) const;
  void drop_before(size_t position);

  // The newest revision. If it is a tombstone, created_ and version_ belong to the generation that it ended.
  int64_t mod_main_ = 0;
  int64_t created_ = 0;
  int64_t version_ = 0;
  std::unique_ptr<Older> older_;
  uint32_t mod_sub_ : 31 = 0;
  uint32_t has_lease_ : 1 = 0;
  uint32_t value_bytes_ = 0;
  uint32_t key_bytes_ : 31;
  uint32_t ended_ : 1 = 0;
  char key_[1];  // the first byte; the others follow
};

}  // namespace holdfast::mvcc
