// The raft log of one node: the entries in Storage, the unstable (not yet persisted) entries after them, and the commit
// and applied indices (etcd raftLog).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "base/types.h"
#include "raft/raft_config.h"
#include "raft/raftpb.h"
#include "raft/storage.h"

namespace holdfast::raft {

struct EntryId {
  Term term;
  Index index;

  auto operator<=>(const EntryId&) const = default;  // the greater last entry is the more up-to-date log
};

// The end of the log that is not yet in Storage: entries, and perhaps a snapshot. Some of them may be in the process of
// being written. Holds the entries with indices [offset(), offset() + size()). If Storage has entries from offset() on
// too, the next write replaces them.
class Unstable {
 public:
  Unstable(Index offset, TextLogger& logger) : logger_(logger), offset_(offset), offset_in_progress_(offset) {}

  Index offset() const { return offset_; }
  Index offset_in_progress() const { return offset_in_progress_; }
  size_t size() const { return block_.size() - front_; }
  bool empty() const { return size() == 0; }

  // Return nothing if Storage must be queried instead.
  std::optional<Index> first_index() const {
    if (!snapshot_) return std::nullopt;
    return snapshot_->metadata.index + 1;
  }
  std::optional<Index> last_index() const {
    if (!empty()) return offset_ + size() - 1;
    if (snapshot_) return snapshot_->metadata.index;
    return std::nullopt;
  }
  std::optional<Term> term(Index index) const;

  // Entries whose write hasn't started yet.
  bool has_next_entries() const { return size() > offset_in_progress_ - offset_; }
  Entries next_entries() const;
  // Returns the snapshot if its write hasn't started yet, otherwise null.
  std::shared_ptr<const Snapshot> next_snapshot() const {
    return snapshot_in_progress_ ? nullptr : snapshot_;
  }  // shared with the Ready that writes it
  const std::shared_ptr<const Snapshot>& snapshot() const { return snapshot_; }

  // Records that the results of next_entries() and next_snapshot() are now being written.
  void accept_in_progress();
  // Records that the entries up to `id` are in Storage. Don't call it if a write in progress may still replace them.
  void stable_to(EntryId id);
  void stable_snapshot_to(Index index);

  // Drops all entries and restarts the log from a snapshot.
  void restore(std::shared_ptr<const Snapshot> snapshot);
  // Appends entries and replaces existing ones from the first new index on.
  void truncate_and_append(const Entries& entries);
  // Appends a leader's proposals at the end of the log and gives them `term` and consecutive indices from `first` on.
  void append_proposals(const Entries& entries, Term term, Index first);

  // Returns the entries [low, high), all of which must be here.
  Entries slice(Index low, Index high) const;

 private:
  void reserve(size_t more);
  void clear();

  TextLogger& logger_;
  std::shared_ptr<const Snapshot> snapshot_;
  bool snapshot_in_progress_ = false;
  // Entries before front_ are stable. They only remain until the block is replaced.
  EntryBlock block_;
  size_t front_ = 0;
  Index offset_;
  // One past the last entry whose write has started. Invariant: offset_ <= offset_in_progress_.
  Index offset_in_progress_;
};

// Whether committed entries may be applied before this node has persisted them.
enum class AllowUnstable : bool { no, yes };

// The raft log of one node: the entries in Storage, the unstable entries after them, and the commit and applied
// indices.
class Log {
 public:
  // max_applying_size: maximum bytes of committed entries that were returned for applying and are not yet applied.
  Log(Storage& storage, TextLogger& logger, uint64_t max_applying_size);

  // applying() is the last index that was handed out for applying, and applied() the last one reported as done.
  // Invariant: applied <= applying <= committed <= last_index.
  Index committed() const { return committed_; }
  Index applying() const { return applying_; }
  Index applied() const { return applied_; }
  uint64_t max_applying_size() const { return max_applying_size_; }
  const Unstable& unstable() const { return unstable_; }
  const Storage& storage() const { return storage_; }

  Index first_index() const;
  Index last_index() const;
  EntryId last_id() const;
  // Errors: compacted, unavailable.
  StorageResult<Term> term(Index index) const;
  Term term_or_zero(Index index) const { return term(index).value_or(Term(0)); }
  bool matches(EntryId id) const;
  // Returns true if a log that ends with `theirs` is at least as up to date as this one, so that its owner may become
  // leader (Raft 5.4.1).
  bool up_to_date(EntryId theirs) const;

  // Appends a leader's entries after `previous` and commits up to `committed`. For followers. Returns the last index
  // that is now known to match the leader's log, or nothing if the log doesn't contain `previous`.
  std::optional<Index> maybe_append(EntryId previous, const Entries& entries, Index committed);
  // Appends entries and replaces existing ones from the first new index on. Returns the last index.
  Index append(const Entries& entries);
  // Appends a leader's proposals: gives them `term` and the next indices. Returns the last index.
  Index append_proposals(const Entries& entries, Term term);
  // Returns the last entry where this log may agree with another log that has `term` at `index`: the highest index up
  // to `index` whose term is at most `term`. The returned term is 0 if it isn't known.
  EntryId find_conflict_by_term(Index index, Term term) const;

  void commit_to(Index index);
  // Commits up to `id` if that is higher than the commit index and the log contains exactly this entry. For leaders:
  // the term must be their own (Raft 5.4.2). Returns true if the commit index has changed.
  bool maybe_commit(EntryId id);
  // Sets the commit index without any check. Only at startup.
  void set_committed(Index index) { committed_ = index; }

  // The committed entries after applying(). There are none while a snapshot waits to be persisted, or while
  // max_applying_size is used up.
  bool has_next_committed(AllowUnstable allow) const;
  Entries next_committed(AllowUnstable allow) const;
  // Marks the entries up to `index` as returned for applying. `size`: their encoded bytes.
  void accept_applying(Index index, uint64_t size, AllowUnstable allow);
  // Records that the entries up to `index` are applied. Their `size` no longer counts against max_applying_size.
  void applied_to(Index index, uint64_t size);

  // The next_* methods return the entries and the snapshot whose write hasn't started. accept_unstable() records that
  // the write has started, and stable_*() that it has finished.
  bool has_next_unstable() const { return unstable_.has_next_entries(); }
  Entries next_unstable() const { return unstable_.next_entries(); }
  std::shared_ptr<const Snapshot> next_unstable_snapshot() const {
    return unstable_.next_snapshot();
  }  // shared with the Ready that writes it
  bool has_unstable() const { return !unstable_.empty(); }
  bool has_unstable_snapshot() const { return unstable_.snapshot() != nullptr; }
  void accept_unstable() { unstable_.accept_in_progress(); }
  void stable_to(EntryId id) { unstable_.stable_to(id); }
  void stable_snapshot_to(Index index) { unstable_.stable_snapshot_to(index); }

  StorageResult<std::shared_ptr<const Snapshot>> snapshot() const;
  void restore(std::shared_ptr<const Snapshot> snapshot);

  // Returns the entries from `from` on that fit in max_size bytes, but at least one. Empty if `from` is past the last
  // entry. Errors: compacted.
  StorageResult<Entries> entries(Index from, uint64_t max_size) const;
  StorageResult<Entries> slice(Index low, Index high, uint64_t max_size) const;
  // Calls `visit` with the entries [low, high), one page after the other, until it returns false. Returns false if
  // entries are missing.
  bool scan(Index low, Index high, uint64_t page_size, absl::FunctionRef<bool(const Entries&)> visit) const;

 private:
  friend std::string describe(const Log& log);

  Index max_appliable(AllowUnstable allow) const;
  Index find_conflict(const Entries& entries) const;

  Storage& storage_;
  TextLogger& logger_;
  const uint64_t max_applying_size_;
  Unstable unstable_;
  Index committed_;
  Index applying_;
  Index applied_;
  uint64_t applying_size_ = 0;
  // True: no more entries are returned until some of the returned ones are applied.
  bool applying_paused_ = false;
};

std::string describe(const Log& log);

}  // namespace holdfast::raft
