// CommittedEntries reads old committed entries from a WAL that is still being written. It serves followers that are far
// behind (docs/decisions/0098), and the backup.
//
// The files also hold entries that a later leader has overwritten. So an entry is returned only when something shows
// that it is committed: a later hard state or snapshot record, or the caller's knowledge of a later entry (Raft paper
// 5.3, Log Matching). One thread at a time, which may block on the disk.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "env/file_system.h"
#include "raft/raftpb.h"
#include "wal/decoder.h"
#include "wal/segments.h"

namespace holdfast::wal {

class CommittedEntries {
 public:
  // Reads the entries after the index `after`.
  CommittedEntries(env::FileSystem& files, std::string directory, Index after)
      : files_(files), directory_(std::move(directory)), after_(after) {}

  struct Piece {
    Index previous_index;  // of the entry before the first one
    Term previous_term;
    std::vector<raft::Entry> entries;
  };
  // Returns the next committed entries: as many as fit into `bytes`, but at least one if there are any. `known_index`
  // and `known_term` must identify an entry that the caller knows to be committed and durable. If Piece::entries is
  // empty, all entries up to `known_index` have been returned, and the piece's other fields are unset. Errors: NotFound
  // if the files lack the next entry; otherwise those of the WAL or the disk.
  absl::StatusOr<Piece> next(size_t bytes, Index known_index, Term known_term);

 private:
  absl::Status open();
  absl::Status refresh();
  absl::Status open_segment();
  absl::StatusOr<bool> read_record();
  absl::Status take(const Record& record);
  absl::Status take_entry(raft::Entry entry);
  void take_snapshot(const SnapshotRecord& snapshot);
  bool confirm(Index index, Term term);
  void commit_to(Index index);
  absl::Status missing() const;

  env::FileSystem& files_;
  const std::string directory_;
  Index after_;                      // the last entry that was returned
  std::optional<Term> after_term_;   // as far as the files have been read
  std::deque<raft::Entry> entries_;  // from after_ + 1 on
  Index committed_;                  // at most the last of them
  size_t committed_bytes_ = 0;       // of entries_

  std::deque<SegmentName> segments_;  // the first is being read
  std::unique_ptr<env::File> file_;
  std::optional<Decoder> decoder_;
  bool is_at_end_ = true;                 // of what was written when the files were last listed
  std::optional<uint32_t> previous_crc_;  // at the end of the segment before
};

}  // namespace holdfast::wal
