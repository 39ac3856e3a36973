// Wal makes raft's entries, hard state and snapshot records durable in a member's write-ahead log. Its format
// (record.h) and behaviour are etcd's (WAL-01..WAL-14).
//
// Files: the WAL consists of segments named {sequence:016x}-{first index:016x}.wal. New records go to the last one, the
// tail. It has its full length from the start, filled with zeros, and is truncated to its records when the next segment
// begins. Only a nearly empty WAL on a large disk is shorter. A Wal locks its segments against other processes,
// so that a purge doesn't delete them.
//
// Durability: when save() returns OK, the given entries, term and vote are on disk. After a failed write or fsync the
// state of the file is unknown. Every later call then returns the same error, and the caller must terminate the process
// (env::Process::die).
//
// Threads: only one executor may use a Wal. Its SegmentPreparer may run on another one.
//
// Free functions work without an open Wal: they check that a WAL exists, read its snapshot records and entries, verify
// it, and repair a torn tail.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/thresholds.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/process.h"
#include "raft/raftpb.h"
#include "wal/parity.h"
#include "wal/record.h"
#include "wal/segments.h"
#include "wal/sync_point.h"

namespace holdfast::wal {

// The interfaces that the WAL uses. All must outlive the Wal.
struct WalEnvironment {
  env::FileSystem& files;
  const env::Clock& clock;
  Logger& logger;
  env::Metrics& metrics;
};

enum class Fsync : uint8_t { yes, unsafe_no };  // unsafe_no: --unsafe-no-fsync

// Called for each entry that is read, including those that are overwritten later. If it returns true, the entry is
// returned with an empty payload, to save memory. May be empty.
using OmitsPayload = std::function<bool(const raft::Entry&)>;
inline bool omit_all(const raft::Entry&) { return true; }

struct WalOptions {
  uint64_t segment_bytes = 64'000'000;  // WAL-02; at least 4,096, or with parity more than kSlotsEnd
  // Number of zero bytes that are written ahead of the records. The first write to reserved space changes the file
  // system's metadata, which makes an fsync take 1.5 times as long. Space that already contains zeros avoids that
  // (docs/decisions/0023). 0: none.
  uint64_t zero_ahead_bytes = 256 * 1024;
  Fsync fsync = Fsync::yes;
  size_t buffered_bytes_max = Thresholds().wal_buffered_bytes;
  // The file for the witness (sync_point.h). If it is empty, or without fsync, the WAL gets no sync points
  // and no parity.
  std::string witness_path = {};
  // Called once, before the first record is written, on the thread that writes it. An error counts as a failed write.
  // May be empty.
  std::function<absl::Status()> before_first_write = {};
};

// When save() calls fsync.
enum class Sync : uint8_t {
  by_rule,  // if there are entries, or term or vote has changed (RAL-16)
  always
};

// The contents of the WAL after the snapshot that it was opened from.
struct Contents {
  std::string metadata;
  raft::HardState hard_state;
  std::vector<raft::Entry> entries;  // consecutive, from snapshot.index + 1; the last ones may be uncommitted
};

class Decoder;
class Replay;
struct SalvagedLog;

class Wal {
 public:
  struct Opened;

  // Creates a WAL in `directory`, either completely or not at all. The directory is created if it is missing; other
  // files in it stay. Returns AlreadyExists if there are segments. The WAL begins with `entries`
  // and `state`, which start at index 1 and may be empty.
  static absl::StatusOr<std::unique_ptr<Wal>> create(const WalEnvironment& environment, const WalOptions& options,
                                                     const std::string& directory, std::string_view metadata,
                                                     const raft::HardState& state = {},
                                                     std::span<const raft::Entry> entries = {});
  // Reads the WAL from the segment that contains `from`, and prepares it for appending: everything after the last valid
  // record is overwritten with zeros. {0, 0} is the beginning of the WAL. After an error with Fault::torn_tail, call
  // repair() and try again.
  static absl::StatusOr<Opened> open(const WalEnvironment& environment, const WalOptions& options,
                                     const std::string& directory, const SnapshotRecord& from);
  // Like open(), but repairs a torn tail once (WAL-10).
  static absl::StatusOr<Opened> open_repairing(const WalEnvironment& environment, const WalOptions& options,
                                               const std::string& directory, const SnapshotRecord& from);
  // Opens the WAL from its newest committed snapshot, as a member does when it starts. If the records satisfy Raft's Log
  // Matching property, the result is that of open_repairing() from newest_snapshot_entry(), but the WAL is read only
  // once (replay.h). Older segments are locked too while it reads. `guess`: the probable index of the snapshot, which
  // saves work. If it is too high, the WAL may have to be read again. Fails with Fault::corrupt if a sync point shows
  // that durable records are missing.
  static absl::StatusOr<Opened> open_newest(const WalEnvironment& environment, const WalOptions& options,
                                            const std::string& directory, Index guess = Index(0),
                                            const OmitsPayload& omits_payload = {});
  // Atomically replaces a corrupt WAL with one that has the committed snapshot `base`, `entries` and `state`. The old
  // segments get kReplacedSuffix after the new one is durable and verified, or are deleted if the disk is nearly full.
  static absl::Status rewrite(const WalEnvironment& environment, const WalOptions& options,
                              const std::string& directory, const SalvagedLog& old, const SnapshotRecord& base,
                              const raft::HardState& state, std::span<const raft::Entry> entries);
  ~Wal();  // closes the files without writing

  // Appends the entries, and the state if it is not empty, with one write and at most one fsync. Then starts the next
  // segment if this one is full. If only the commit index has changed, the state stays in memory until the next fsync
  // or until 128 KiB are buffered.
  absl::Status save(const raft::HardState& state, std::span<const raft::Entry> entries, Sync sync = Sync::by_rule);
  // Records durably that a snapshot exists. Returns InvalidArgument if conf_state is missing and index > 0 (WAL-08).
  absl::Status save_snapshot(const SnapshotRecord& snapshot);
  // Records durably a snapshot that was received, and the entries after it. `state` must commit the snapshot. The
  // entries are written only after the snapshot is committed on disk. Otherwise a crash could leave entries after an
  // uncommitted snapshot, which would be a gap in the log.
  absl::Status save_received(const SnapshotRecord& snapshot, const raft::HardState& state,
                             std::span<const raft::Entry> entries);
  absl::Status sync();
  // Writes the buffered records without an fsync. They then survive a process crash, but not a power failure.
  absl::Status write_buffered() { return health_.ok() ? flush() : health_; }
  // Begins a new segment, unless the tail's sequence number is already above `sequence`, or the disk is nearly full.
  absl::Status cut_after(uint64_t sequence);
  // Unlocks the segments that only contain entries before `index`, except the last of them, so that they can be purged.
  void release_lock_to(Index index);
  // Writes and syncs all buffered records and removes the prepared segment. Afterwards the Wal accepts no records, but
  // keeps its locks until it is destroyed.
  absl::Status close();

  // Shared with the executor that runs SegmentPreparer::prepare(). Post that call whenever wants_segment() is true, so
  // that the WAL's thread needn't create files. Without it, save() creates the next segment itself.
  const std::shared_ptr<SegmentPreparer>& preparer() const { return preparer_; }
  bool wants_segment() const { return !is_small_ && !preparer_->ready(); }
  // If the disk is low on space and the WAL couldn't preallocate ahead, estimates how many more bytes it can write: the
  // rest of the tail's preallocated space plus half of the free disk space. Otherwise returns nullopt.
  std::optional<uint64_t> free_space_if_low();

  Index last_index() const { return last_index_; }  // index of the last written entry or snapshot
  uint64_t tail_offset() const { return written_ + writer_.buffered().size(); }
  std::string tail_name() const { return segments_.empty() ? "" : segments_.back().name.text(); }
  size_t held_segments() const { return segments_.size(); }
  const absl::Status& health() const { return health_; }  // not OK after a failed write or sync, and after close()

 private:
  struct Instruments;
  Wal(const WalEnvironment& environment, const WalOptions& options, std::string directory, std::string metadata);

  absl::Status create_in(const std::string& temporary, const SegmentName& name, const SnapshotRecord& base,
                         const raft::HardState& state, std::span<const raft::Entry> entries);
  void buffer(const raft::HardState& state, std::span<const raft::Entry> entries);
  bool writes_sync_points() const { return !options_.witness_path.empty() && options_.fsync == Fsync::yes; }
  void begin_segment();
  void add_sync_point();
  void update_witness();
  absl::Status check_end(const Replay& replay, Decoder& decoder) const;
  absl::Status settle_tail() const;
  absl::Status restore_tail() const;
  absl::Status open_segments(const std::vector<SegmentName>& names);
  bool release_before(Index index);
  absl::StatusOr<Contents> read(const SnapshotRecord& from);
  absl::StatusOr<Contents> resume_appending(const Replay& replay, const Decoder& decoder, const SnapshotRecord& from,
                                            std::vector<raft::Entry> entries);
  absl::Status begin_append(uint64_t offset, uint32_t crc);
  absl::Status make_space_for(std::span<const raft::Entry> entries);
  bool may_be_small(uint64_t used) const;
  bool grow_reserve(uint64_t used);
  absl::Status cut();
  absl::Status begin_writing();
  absl::Status flush();
  absl::Status zero_ahead(size_t last_write_bytes);
  absl::Status flush_and_sync();
  absl::Status end_batch();
  absl::Status sync_directory_timed(const std::string& path);
  absl::Status sync_parent();
  absl::Status poison(absl::Status status);

  const WalEnvironment environment_;
  const WalOptions options_;
  const std::string directory_;
  std::unique_ptr<Instruments> instruments_;
  std::shared_ptr<SegmentPreparer> preparer_;

  std::string metadata_;
  raft::HardState state_;
  Index last_index_;
  TermHistory terms_;
  SyncPoint sync_point_;            // the newest one
  std::string encoded_sync_point_;  // a member, to save an allocation
  std::unique_ptr<env::File> witness_;
  std::optional<ParityWriter> parity_;  // if the tail has slots
  bool has_written_ = false;
  RecordWriter writer_;
  std::vector<LockedSegment> segments_;  // in order; the last is the tail
  uint64_t written_ = 0;                 // offset in the tail where the buffered records will be written
  uint64_t zeroed_ = 0;                  // offset in the tail up to which this Wal has written records or zeros
  uint64_t reserved_ = 0;                // offset in the tail up to which it certainly has disk space
  bool is_small_ = false;                // it has only reserved a part of its first segment
  env::Instant ample_space_until_;
  absl::Status health_;
};

struct Wal::Opened {
  std::unique_ptr<Wal> wal;
  SnapshotRecord from;  // the snapshot that the WAL was opened from; its conf_state is not set
  Contents contents;
};

// Returns true if the directory contains a file ending in .wal, and false if there is no such directory.
absl::StatusOr<bool> exists(env::FileSystem& files, const std::string& directory);

// Returns the committed snapshot records, in the order of the log (WAL-14). Takes no locks and accepts a torn tail.
absl::StatusOr<std::vector<SnapshotRecord>> valid_snapshot_entries(const WalEnvironment& environment,
                                                                   const std::string& directory);
// Returns the committed snapshot record with the highest index, without conf_state, or {0, 0} if there is none.
absl::StatusOr<SnapshotRecord> newest_snapshot_entry(const WalEnvironment& environment, const std::string& directory);
// Checks the WAL from `from` on and returns the last hard state. Takes no locks and accepts a torn tail.
absl::StatusOr<raft::HardState> verify(const WalEnvironment& environment, const std::string& directory,
                                       const SnapshotRecord& from);
// Returns the entries after `from`, committed or not. Takes no locks and accepts a torn tail.
absl::StatusOr<std::vector<raft::Entry>> read_entries(const WalEnvironment& environment, const std::string& directory,
                                                      const SnapshotRecord& from,
                                                      const OmitsPayload& omits_payload = {});
// Removes a torn tail from the last segment, after copying the segment to "{name}.broken" if there is enough free
// space. Returns OK if there is no torn tail.
absl::Status repair(const WalEnvironment& environment, const std::string& directory);

}  // namespace holdfast::wal
