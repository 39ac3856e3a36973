// Writes raft's entries and state to the write-ahead log. Append requests that are queued together share one write and
// one fsync where possible (group commit). Their responses are sent only after the fsync: those for this member to
// RaftOwner, votes and acknowledgements to the other members (Raft 5.1: persist before responding; PUT-22, RAFT-27). If
// a write or an fsync fails, the process exits, because it can't know what is on the disk.
#pragma once

#include <atomic>
#include <memory>
#include <span>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "consensus/peers.h"
#include "consensus/raft_owner.h"
#include "env/executor.h"
#include "env/process.h"
#include "wal/snap_file.h"
#include "wal/wal.h"

namespace holdfast::consensus {

class LogWriter : public AppendSink {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& background;  // prepares the next WAL segment
    wal::Wal& wal;
    wal::Snapshotter& snapshotter;
    RaftOwner& raft;
    ApplySink& apply;  // installs received snapshots, once they are durable and recorded in the WAL
    Peers& peers;
    env::Process& process;
    Logger& log;
  };
  LogWriter(Parts parts, MemberId self);

  // Thread-safe. Requests are written in call order. One that only changes the commit index waits for the next
  // write, or for write_commit_index().
  void append(raft::Message request) override;
  void write_commit_index() override;
  // Thread-safe. Runs `done` on the executor when the entries of all earlier requests are durable, even after stop().
  void after_appends(Task done);

  // Thread-safe. Writes the snapshot file on the caller's thread, so that appends don't wait for it. Then records the
  // snapshot in the WAL, unless a later one has been received, and unlocks the WAL segments that only hold older
  // entries. `done` runs on Parts::executor whether or not the snapshot was recorded, but not after stop(). The backend
  // must already contain everything up to the snapshot's index (DIR-06).
  void save_snapshot(raft::Snapshot snapshot, Task done);

  // Thread-safe. Returns the number of entry payload bytes appended since the last save_snapshot().
  uint64_t bytes_since_snapshot() const { return bytes_since_snapshot_.load(std::memory_order_relaxed); }

  // Thread-safe. See Wal::cut_after().
  void cut_after(uint64_t sequence);
  // Thread-safe. Deletes the received database files with a smaller index than `index` (SNP-03).
  void release_databases(Index index);

  // Must be called on the executor. Returns the bytes that the WAL can still use after the queued requests, or nullopt
  // if disk space isn't low (Wal::free_space_if_low()).
  std::optional<uint64_t> free_space_if_low();
  // Must be called on the executor. Writes the queued requests, closes the WAL and ignores later calls.
  void stop();

 private:
  std::vector<raft::Message> take_requests();
  void flush();
  void write(std::span<const raft::Message> requests);
  void install(const raft::Message& request);
  void deliver(std::vector<raft::Message> requests);
  void require(const absl::Status& status);

  Parts parts_;
  const MemberId self_;
  Mutex mutex_;
  std::vector<raft::Message> requests_ ABSL_GUARDED_BY(mutex_);
  Term term_ ABSL_GUARDED_BY(mutex_);  // the latest one in a request
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;
  bool has_appended_ ABSL_GUARDED_BY(mutex_) = true;  // since the last write_commit_index()
  Index received_;                                    // index of the last received snapshot
  std::atomic<uint64_t> bytes_since_snapshot_ = 0;
  bool stopped_ = false;
};

}  // namespace holdfast::consensus
