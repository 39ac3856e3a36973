// A SyncPoint is a WAL record which states that everything before it is durable, and what the log contained at that
// moment. It lets recovery tell corruption from a torn write (docs/decisions/0115). The Witness is a copy of the newest
// sync point in a separate file. TermHistory tracks the entry IDs that a sync point records. Nothing is thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "env/file_system.h"
#include "raft/raft_log.h"

namespace holdfast::wal {

using raft::EntryId;

struct Position {
  uint64_t sequence = 0;  // of the segment
  uint64_t offset = 0;    // in bytes
  auto operator<=>(const Position&) const = default;
};

struct SyncPoint {
  static constexpr size_t kRecordBytesMax = 136;  // including the frame

  uint64_t salt = 0;  // the same throughout a WAL, never 0, and unknown to clients
  Position position;  // of this record
  raft::HardState state;
  EntryId last;         // the log's last entry
  EntryId before_term;  // the entry before the first one of last.term; {} if unknown
};

// Replaces `out` with the payload of the CRC record that carries `point`.
void encode(const SyncPoint& point, std::string& out);
// Returns nullopt if the payload's checksum is wrong.
std::optional<SyncPoint> decode_sync_point(std::string_view payload);

struct Witness {
  SyncPoint point;
  std::string metadata;  // as in the header of each segment
  bool is_own = false;   // not stored; true if it is known to be from this WAL, even if no sync point is readable
};
std::string encode(const Witness& witness);
// Returns nullopt if `path` is empty, or if the file is missing or corrupt. Other I/O errors are returned.
absl::StatusOr<std::optional<Witness>> read_witness(env::FileSystem& files, const std::string& path);

// Follows the records of a WAL, and remembers the term of each entry in the current log.
class TermHistory {
 public:
  TermHistory() = default;  // knows nothing until the first entry
  explicit TermHistory(EntryId last) : first_(last.index), term_ends_{last} {}

  // The entry replaces those with the same or a higher index.
  void on_entry(EntryId id);
  // A snapshot that doesn't match the log replaces it, but only when it is committed.
  void on_snapshot(EntryId id) { snapshot_ = id; }
  void on_commit(Index commit);

  bool empty() const { return term_ends_.empty(); }
  // See SyncPoint. Both return {} if the entry is unknown.
  EntryId last() const { return empty() ? EntryId() : term_ends_.back(); }
  EntryId before_term() const { return term_ends_.size() < 2 ? EntryId() : term_ends_[term_ends_.size() - 2]; }

 private:
  Index first_;                     // the terms of earlier entries are unknown
  std::vector<EntryId> term_ends_;  // the last entry of each term, ascending
  std::optional<EntryId> snapshot_;
};

}  // namespace holdfast::wal
