// Thresholds holds the server's internal tuning parameters. They are the sizes and counts at which it splits a
// response, moves work to another thread or event loop iteration, or stops waiting. They affect speed and memory, and
// never the content of a response. Servers use for_memory(). Tests use small values, so that small data sets exercise
// the paths meant for large ones (docs/decisions/0083).
//
// Each value must be at least 1. Below, a "pair" is a key-value pair, a "record" is one stored revision of a key, a
// "piece" is a chunk of a large response that is generated while the client reads it (base/pieces.h), and a "turn" is
// one iteration of an I/O thread's event loop.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/random.h"

namespace holdfast {

// Returns the size of a buffer in a process that may use `memory_bytes`: `usual` from 4 GiB on, and proportionally less
// below that, but at least `min` (docs/decisions/0128).
uint64_t scale_to_memory(uint64_t usual, uint64_t memory_bytes, uint64_t min = 1);

struct Thresholds {
  // Returns the defaults, with the sizes of buffers scaled to the memory that the process may use.
  static Thresholds for_memory(uint64_t memory_bytes);
  // Returns a small value for each threshold.
  static Thresholds small();
  // Returns the default for some thresholds, and random small values for the others.
  static Thresholds draw(Random& random);

  // --- responses ---

  // A response is built in memory up to this size. The rest is sent in pieces, which requires reading those pairs
  // twice.
  size_t response_copied_bytes = 512 << 10;
  // The usual size of a piece of a larger response. One that ends with a large value is larger.
  size_t piece_bytes = 64 << 10;
  // The most records that are read for one piece of a watch response: about a millisecond with prev_kv.
  size_t piece_records = 1000;
  // A compaction waits this long for clients to finish reading large responses that need the old revisions. Then it
  // copies the unread parts to memory, so that it can proceed.
  size_t compaction_grace_ms = 200;
  // A sorted range request with a limit collects 2 * limit + this many pairs before it sorts and drops the excess.
  size_t sort_surplus_pairs = 1000;
  // Limits the size of one RangeStream message. etcd limits only the number of keys, so its messages can reach
  // gigabytes where large values follow small ones.
  size_t stream_chunk_bytes = 1536 << 10;
  // The work that a read may do on an I/O thread, about 1 ms. A longer read restarts on a reader thread
  // (server::LongReads).
  size_t short_read_steps = 1000;
  // The work allowed in that second attempt, about 50 ms: enough to return 50,000 keys. A longer
  // read restarts once more, without a limit.
  size_t medium_read_steps = 50'000;
  // When this many reads of a client wait for a reader thread, its next ones get no time on the I/O thread.
  size_t waiting_reads = 5;

  // --- store ---

  // Index keys that are visited while the lock is held once. This takes some 100 us, and blocks a writer for 1-2 ms at
  // most.
  size_t index_step_keys = 512;
  // An index with fewer keys isn't prefetched, because it is in the cache anyway.
  size_t index_prefetch_keys = 20'000;
  // The index snapshot (the stored list of records from which startup builds the key index) is extended after this many
  // bytes of puts. Startup reads about as much of the database.
  size_t index_snapshot_bytes = 64 << 20;
  // A scan opens a new read view of the database after this many records, because an open one prevents the reuse of
  // free pages.
  size_t view_records = 1024;

  // --- watches ---

  // Size of the queue of new events for one I/O thread's watch::WatchHub: some 50,000 puts of a few hundred bytes, the
  // changes of at least a second. Beyond that, reading them from the store is cheaper.
  size_t watch_inbox_bytes = 16 << 20;
  // While this many bytes are queued for a stream's client, no response is started. It is enough for a few round trips
  // on a fast network, and 10,000 stuck clients need less memory than with etcd's limit of 128 responses for each
  // stream.
  size_t watch_outbox_bytes = 512 << 10;
  // Bytes to send in one turn of the event loop, before the connections can write them out. This is less than
  // watch_outbox_bytes, so that a client that keeps up is never treated as slow.
  size_t watch_turn_bytes = 256 << 10;
  // Matches of a watcher and an event in one turn; they take a few milliseconds at most.
  size_t watch_turn_matches = 16'384;
  // The most lagging watchers that are served in one turn.
  size_t watch_turn_watchers = 512;
  // Revisions in one response (etcd watchBatchMaxRevs; WAT-10).
  size_t watch_response_revisions = 1000;
  // A watch response with prev_kv is sent in pieces above this size. Without prev_kv the threshold is three times as
  // high, because building such a response copies less.
  size_t watch_response_bytes = 1 << 20;
  // Watchers that match the same list of events share one encoded response. This many are cached per batch of events.
  size_t watch_cached_lists = 64;
  // A lagging watcher gets responses of about this size. The events of one revision stay together.
  size_t watch_slice_bytes = 256 << 10;
  // The number of runs, of 24 bytes each, that the lagging watchers of a hub share for their mvcc::ChangePlan.
  size_t watch_plan_runs = 256 << 10;

  // --- backend ---

  // A batch is full when its records have this size.
  size_t batch_bytes = 16 << 20;
  // The most write batches that may be closed to further writes and waiting to be committed to disk. It bounds the
  // memory that a stuck disk costs. More than one, so that a single slow fsync doesn't stop apply.
  size_t sealed_batches = 4;
  // Size of one commit while a snapshot is imported. The engine needs about twice as much memory for it.
  size_t import_commit_bytes = 2 << 20;
  // Bytes that the scrubber (the background check for corruption) reads in one step, between two commits. It takes 64
  // steps a second.
  size_t scrub_step_bytes = 256 << 10;
  // The scrubber's pause after startup, and before it repeats a pass because of corruption.
  size_t scrub_pause_ms = 15'000;
  // A database defragments itself when more than half of it, and at least this much, has been free for a while.
  size_t spare_bytes = 32 << 20;
  // How long spare_bytes must have been free. Pages that are used again soon needn't be returned to the file system.
  size_t spare_ms = 60'000;
  // Chunk size for sending the database to a member that is repairing itself.
  size_t repair_piece_bytes = 2 << 20;

  // --- WAL and apply ---

  // Size of the buffer for WAL records that change only the commit index and so needn't be written at once, as in etcd.
  size_t wal_buffered_bytes = 128 << 10;
  // A snapshot is taken after this many bytes of entries, because startup reads the WAL since the last one into memory.
  size_t snapshot_log_bytes = 256 << 20;
  // The entries kept in memory for slow followers may occupy this size times --snapshot-catchup-entries (counted as at
  // least 5,000). etcd limits only their number, but 5,000 requests of the largest size are 7.5 GB, even if all are
  // refused.
  size_t catchup_entry_bytes = 32 << 10;
  // Bytes of entries read from the WAL that may be in flight to one follower.
  size_t catchup_window_bytes = 8 << 20;
  // Bytes of entries that may wait for the WAL or for apply. Half as many may be in flight to or from one member.
  size_t backlog_bytes() const { return 32 * catchup_window_bytes; }
  // Committed entries that may wait to be applied. Above that, consensus::ApplyLag may reject new requests.
  size_t apply_gap_entries = 5000;
  // The results of applied entries are passed to the waiting requests in batches of up to this many, to save thread
  // wake-ups. The first result of a batch then waits for about 100 us at most.
  size_t response_batch_size = 128;

  // --- memory for repairs and migration ---

  // Entries that a repair loads from the member's own WAL: about the most that it writes after a snapshot.
  size_t salvaged_bytes() const { return std::max<size_t>(snapshot_log_bytes + backlog_bytes(), 16 << 20); }
  // Entries that a repair fetches from peers before it tries another log, or downloads a database.
  size_t fetched_entry_bytes() const { return 2 * snapshot_log_bytes; }
  // One response with entries. Each reads a whole segment, so it has several pieces if memory allows.
  size_t donated_entry_bytes() const {
    return std::clamp(snapshot_log_bytes / 4, repair_piece_bytes, 8 * repair_piece_bytes);
  }
  // One response with the records of gaps. They must be filled at once, so larger gaps need a download of the database.
  size_t donated_gap_bytes() const { return std::clamp<size_t>(snapshot_log_bytes / 2, 6 << 20, 32 << 20); }
  // The most unapplied entries that a member loads at startup, from etcd's WAL or as the last resort of a repair: a
  // quarter of the memory, and unlimited from 4 GiB on.
  size_t unapplied_entry_bytes() const {
    return snapshot_log_bytes == Thresholds().snapshot_log_bytes ? SIZE_MAX
                                                                 : std::max<size_t>(4 * snapshot_log_bytes, 48 << 20);
  }

  // --- leases ---

  // The most expired leases that one periodic expiry check collects for revocation.
  size_t expired_leases = 500;
  // Revokes in progress. Without a limit, hundreds of thousands of expired leases would delay clients' writes. This
  // many keep up with the checks, 1,000 a second, if a commit takes 120 ms.
  size_t lease_revokes = 128;
};

}  // namespace holdfast
