// The read interface to raft's stable log, and MemoryStorage, an implementation in memory. Raft never writes to it: the
// caller stores what a Ready or a MsgStorageAppend contains. A StorageResult holds a value or a StorageError.
#pragma once

#include <cstdint>
#include <deque>
#include <limits>
#include <memory>
#include <string_view>
#include <utility>
#include <variant>

#include "base/check.h"
#include "raft/raftpb.h"

namespace holdfast::raft {

inline constexpr uint64_t kNoLimit = std::numeric_limits<uint64_t>::max();

// Expected errors that raft handles. A storage that can't read its own data must terminate the process instead, because
// raft can't continue without its log.
enum class StorageError : uint8_t {
  compacted,                         // the index is before the first entry
  unavailable,                       // the index is past the last entry
  snapshot_out_of_date,              // older than the current snapshot
  snapshot_temporarily_unavailable,  // retry later
};
// Returns etcd's text.
std::string_view text(StorageError error);

template <class T>
class [[nodiscard]] StorageResult {
 public:
  StorageResult(T value) : outcome_(std::move(value)) {}  // NOLINT(google-explicit-constructor)
  StorageResult(StorageError error) : outcome_(error) {}  // NOLINT(google-explicit-constructor)

  bool ok() const { return outcome_.index() == 0; }
  const T& operator*() const {
    CHECK(ok(), "{}", text(std::get<1>(outcome_)));
    return std::get<0>(outcome_);
  }
  T& operator*() {
    CHECK(ok(), "{}", text(std::get<1>(outcome_)));
    return std::get<0>(outcome_);
  }
  const T* operator->() const { return &**this; }
  T value_or(T other) const { return ok() ? std::get<0>(outcome_) : std::move(other); }
  StorageError error() const { return std::get<1>(outcome_); }
  bool is(StorageError error) const { return !ok() && std::get<1>(outcome_) == error; }

 private:
  std::variant<T, StorageError> outcome_;
};

// Raft calls all methods on the thread that owns the node, inside the node's own methods. An entry must be readable
// here by the time that its MsgStorageAppendResp is stepped or advance() is called. It may be readable earlier.
class Storage {
 public:
  struct InitialState {
    HardState hard_state;
    ConfState conf_state;
  };

  virtual ~Storage() = default;

  virtual InitialState initial_state() const = 0;
  // Returns the entries [low, high), cut after max_size bytes of encoding (encoded_size() in raftpb.h), but at least
  // one. Errors: compacted, unavailable.
  virtual StorageResult<Entries> entries(Index low, Index high, uint64_t max_size) const = 0;
  // Returns the term of an entry in [first_index() - 1, last_index()]. The term just before the first entry is kept for
  // matching. Errors: compacted, unavailable.
  virtual StorageResult<Term> term(Index index) const = 0;
  // Returns the index of the first readable entry, or last_index() + 1 if there is none.
  virtual Index first_index() const = 0;
  virtual Index last_index() const = 0;
  // Returns the latest snapshot, to send it to a follower. Errors: snapshot_temporarily_unavailable.
  virtual StorageResult<std::shared_ptr<const Snapshot>> snapshot() const = 0;
};

// A log in memory. It holds what raft still needs of the write-ahead log. Not thread-safe. Entries are stored in
// blocks, which compaction drops as a whole, so it doesn't touch the remaining entries.
class MemoryStorage : public Storage {
 public:
  MemoryStorage();

  InitialState initial_state() const override;
  StorageResult<Entries> entries(Index low, Index high, uint64_t max_size) const override;
  StorageResult<Term> term(Index index) const override;
  Index first_index() const override { return compacted_index_ + 1; }
  Index last_index() const override;
  StorageResult<std::shared_ptr<const Snapshot>> snapshot() const override { return snapshot_; }

  void set_hard_state(const HardState& state) { hard_state_ = state; }

  // Replaces the whole log by the snapshot. Returns false and changes nothing if the snapshot is not newer than the
  // current one.
  [[nodiscard]] bool apply_snapshot(Snapshot snapshot);

  // Appends entries and replaces existing ones from entries[0].index on. Entries before first_index() are ignored. A
  // gap after last_index() terminates the process.
  void append(const Entries& entries);

  // Creates the snapshot at `index`, which must be in the log. If conf_state is null, it takes that of the last
  // snapshot. Errors: snapshot_out_of_date.
  StorageResult<std::shared_ptr<const Snapshot>> create_snapshot(Index index, const ConfState* conf_state,
                                                                 SharedBytes data);

  // Drops the entries up to and including `index`, which must be applied and in the log. Returns false if they are
  // already compacted.
  [[nodiscard]] bool compact(Index index);

 private:
  struct Block {
    EntryBlock entries;
    Index first;         // log index of entries[0]
    uint64_t bytes = 0;  // payload bytes of the entries
    size_t used = 0;     // number of entries that belong to the log; the block may hold more after a truncation
  };

  size_t block_of(Index index) const;
  Term term_at(Index index) const;
  void truncate_from(Index index);
  void push(const Entry& entry);

  HardState hard_state_;
  std::shared_ptr<const Snapshot> snapshot_;
  // Index and term of the entry before first_index().
  Index compacted_index_;
  Term compacted_term_;
  std::deque<Block> blocks_;
};

}  // namespace holdfast::raft
