// Replay reconstructs Raft's hard state, snapshots and entries from the records of a write-ahead log (WAL). The
// functions that open, verify and search a WAL share it. Tail collects the entries after a given snapshot. NewestTail
// finds the newest committed snapshot and collects the entries after it in the same pass. read_metadata() reads the
// member and cluster ids, even from a corrupt WAL.
#pragma once

#include <optional>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "raft/raftpb.h"
#include "wal/decoder.h"
#include "wal/record.h"
#include "wal/wal.h"

namespace holdfast::wal {

// Collects the log entries after one snapshot while the WAL is being read.
class Tail {
 public:
  explicit Tail(const SnapshotRecord& from) : from_{from.index, from.term, {}} {}

  // Adds the next entry of the log. It replaces the entry with the same index and all after it, which were never
  // committed (WAL-09). Errors: corrupt, slice_out_of_range, with the decoder's position.
  absl::Status append(raft::Entry entry, const Decoder& decoder);
  bool is_of(const SnapshotRecord& snapshot) const {
    return snapshot.index == from_.index && snapshot.term == from_.term;
  }
  // Call it when the WAL's record of the snapshot from() is read. Drops the entries collected so far unless the log
  // contains the snapshot's last entry, because a snapshot from the leader replaces a log that doesn't match it.
  void on_snapshot();
  // Returns the entries after `snapshot`, a later snapshot whose record was read.
  Tail behind(const SnapshotRecord& snapshot) const;

  const SnapshotRecord& from() const { return from_; }
  std::vector<raft::Entry> take_entries() { return std::move(entries_); }

 private:
  SnapshotRecord from_;  // no configuration
  std::vector<raft::Entry> entries_;
  std::optional<Term> term_at_from_;  // term of the entry that the log now has at from_.index
};

// Finds the newest committed snapshot and collects the entries after it, in a single pass over the WAL (WAL-14).
//
// Only the end of the WAL shows which snapshot that is. So this class keeps the entries after the newest snapshot that
// is committed so far, and those after each snapshot beyond the commit index. Such a snapshot exists for a moment after
// one is received, or for longer if the power failed then. Once a later snapshot is committed, the entries that it
// covers are dropped. Memory use is at most that of starting from a WAL that ends at this point. (The lists share the
// entries' payloads.)
//
// That is enough for every WAL that a member writes. In any other case (a gap, corruption, a commit index that went
// back) the entries are discarded, and the caller must read the WAL again from the snapshot that is known by then.
class NewestTail {
 public:
  // `first`: first_index of the first segment whose entries are passed to append().
  explicit NewestTail(Index first);

  // Call these four in the order of the WAL's records: for an entry, an entry that can't be decoded, a snapshot record,
  // and a hard state. `committed` is the commit index of the latest hard state.
  void append(raft::Entry entry, const Decoder& decoder);
  void on_malformed_entry();
  void on_snapshot(const SnapshotRecord& snapshot, Index committed);
  void on_committed(Index committed);

  // Returns the entries after `newest`, the newest committed snapshot, once the log is read. Returns nothing if they
  // were discarded.
  std::optional<Tail> take(const SnapshotRecord& newest);

 private:
  // Maximum number of snapshots beyond the commit index. Each one needs a power failure between two syncs. The oldest
  // is dropped.
  static constexpr size_t kNotedMax = 8;

  std::optional<Tail> behind_nearest(const SnapshotRecord& snapshot) const;

  Index counts_;                  // index of the newest committed snapshot so far
  std::optional<Tail> counting_;  // the entries after it; nothing if they were discarded
  std::vector<Tail> noted_;       // tails of snapshots beyond the commit index, in the order of the log
};

// Replays a WAL: reads its records in order and collects the hard state, the snapshots and the entries. Shared by the
// functions that open, verify and search a WAL.
class Replay {
 public:
  enum class Entries : uint8_t { kept, skipped };

  // Collects no entries, and expects no particular snapshot. Call scan(), then valid_snapshots().
  Replay() : keep_(Entries::skipped), tail_(SnapshotRecord{}) {}
  // Replays from the snapshot `from`. With Entries::skipped, the entries aren't collected.
  Replay(const SnapshotRecord& from, Entries entries) : keep_(entries), has_from_(true), tail_(from) {}
  // Replays from the newest committed snapshot, which is only known at the end. `run` lists consecutive segments
  // (newest_run()). Call scan() with a decoder for them, then valid_snapshots() and take_entries_after(). `guess`: the
  // probable index of that snapshot. Entries in segments before the last one that may contain this index are skipped.
  Replay(const std::vector<SegmentName>& run, Index guess);
  void omit_payloads(OmitsPayload omits_payload) { omits_payload_ = std::move(omits_payload); }

  // Reads the whole WAL. Faults: those of Decoder, corrupt, metadata_conflict, snapshot_mismatch, snapshot_not_found,
  // slice_out_of_range (WAL-09).
  absl::Status run(Decoder& decoder);
  // Like run(), but a torn tail counts as the end. For logs that a process may be writing or that weren't closed.
  absl::Status run_to_tear(Decoder& decoder);
  // Like run_to_tear(), but the log need not contain the snapshot record of `from`.
  absl::Status scan(Decoder& decoder);

  // The error for the torn tail where scan() or run_to_tear() stopped. OK if there was none.
  const absl::Status& tear() const { return tear_; }
  const raft::HardState& hard_state() const { return state_; }
  const std::string& metadata() const { return metadata_; }
  uint64_t salt() const { return salt_; }  // of the sync points; 0 if there are none
  // The decoder accepts such a record, as etcd does, because the CRC chain doesn't cover its payload.
  bool ends_in_torn_sync_point() const { return ends_in_torn_sync_point_; }
  Index last_index() const { return last_index_; }
  // Returns the snapshots that are recorded and committed, in the order of the log (WAL-14). Call it after scan().
  // `first`: the first segment that was read.
  absl::StatusOr<std::vector<SnapshotRecord>> valid_snapshots(const SegmentName& first) const;

  std::vector<raft::Entry> take_entries() { return tail_.take_entries(); }
  // Returns the entries after `newest`, one of valid_snapshots(). Returns nothing if the log must be read again from
  // there.
  std::optional<std::vector<raft::Entry>> take_entries_after(const SnapshotRecord& newest);

 private:
  absl::Status read_all(Decoder& decoder);
  absl::Status found() const;
  absl::Status apply(const Record& record, const Decoder& decoder);
  bool skips_entries(const Decoder& decoder) const;
  absl::Status apply_entry(std::string_view data, const Decoder& decoder);
  absl::Status apply_snapshot(const SnapshotRecord& snapshot);

  const Entries keep_;
  const bool has_from_ = false;  // otherwise tail_ is unused
  OmitsPayload omits_payload_;
  std::string metadata_;
  raft::HardState state_;
  uint64_t salt_ = 0;
  bool ends_in_torn_sync_point_ = false;
  absl::Status tear_;
  bool metadata_seen_ = false;
  bool snapshot_seen_ = false;
  Index last_index_;
  std::vector<SnapshotRecord> snapshots_;
  Tail tail_;                              // entries after `from`
  std::optional<NewestTail> newest_tail_;  // or those after the newest committed snapshot
  size_t skipped_segments_ = 0;
};

// Returns the snapshot with the highest index, without its configuration, or {0, 0} if there is none. It need not be
// the last one in the log: a member may receive a snapshot while it is taking an older one itself, which it then
// records later.
SnapshotRecord newest_of(const std::vector<SnapshotRecord>& snapshots);

// Returns the IDs of the member and its cluster, even from a corrupt WAL: each segment repeats them. Takes no locks.
absl::StatusOr<Metadata> read_metadata(const WalEnvironment& environment, const std::string& directory);

}  // namespace holdfast::wal
