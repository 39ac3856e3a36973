// SnapshotSender and SnapshotInstaller bring a lagging follower up to date with a snapshot of the leader's state.
// SnapshotSaver saves raft snapshots to disk, so that the WAL before them can be deleted. BackendSnapshots streams the
// backend as a bbolt file, and SnapshotPieces reads that stream in pieces for a client.
//
// The steps of a snapshot to a lagging follower (RAFT-17..19, SNP-03):
//
//   leader    1. Raft puts a MsgSnap into its output, because its log no longer has the entries that the follower needs
//                (raft/leader.cc). LogCatchUp passes it to SnapshotSender if the WAL segments lack them too.
//             2. SnapshotSender adds the member list and opens the current backend as a bbolt file.
//             3. Peers::send_snapshot() posts the message and the file to the follower (peer/raft_transport.h).
//   follower  4. The peer port writes the file to disk while it arrives, with SnapshotDownload
//                (peer/snapshot_receiver.h).
//             5. ReceivedSnapshots checks the file, gives it its final name and passes the message to raft.
//             6. Raft replaces its log. LogWriter makes the snapshot's record durable and passes the snapshot to
//                ApplyOwner.
//             7. SnapshotInstaller converts the file to a new backend and switches the state machine to it.
//   leader    8. SnapshotSender and raft get the result of the transfer. Raft continues with the entries after the
//                snapshot, from memory or through LogCatchUp.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "base/types.h"
#include "consensus/listeners.h"
#include "consensus/peers.h"
#include "env/backoff.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/process.h"
#include "raft/ready.h"

namespace holdfast::apply {
class StateMachine;  // apply/state_machine.h
}
namespace holdfast::backend {
class Backend;  // backend/backend.h
}
namespace holdfast::membership {
class RaftCluster;  // membership/cluster.h
}

namespace holdfast::consensus {

class LogWriter;
class RaftOwner;
class ReplicatedState;

// Returns raft's description of the applied state. Call it on the apply executor, at an entry boundary.
raft::Snapshot describe_state(const apply::StateMachine& machine);

// Opens snapshots of the backend and streams them as bbolt files, for other members and for Maintenance.Snapshot (etcd
// backend.Snapshot). A snapshot is one committed state; later writes don't change it. While it is open, the backend
// can't reuse the pages that it needs, so the backend's file may grow.
class BackendSnapshots {
 public:
  struct Opened {
    uint64_t bytes = 0;  // size of the whole file
    // Returns the file, from its beginning. Several readers may read it independently. The snapshot stays open until
    // all of them and all copies of this function are gone.
    std::function<std::unique_ptr<SnapshotBody>()> read;
    // Ends the snapshot early, so that reads fail with `stopped`. Any thread; waits for a running read.
    std::function<void()> end;
  };
  // `background` computes the size of each snapshot, which needs a walk over all keys.
  BackendSnapshots(env::Executor& background, env::Metrics& metrics);
  ~BackendSnapshots();

  // Commits everything written so far and opens a snapshot of exactly that state. Must be called on the apply executor,
  // between two entries. `done` runs on the bulk executor. Errors: `stopped`, corrupt_read_error().
  void open(std::shared_ptr<backend::Backend> backend, UniqueFunction<void(absl::StatusOr<Opened>)> done);

  // Ends all snapshots. Thread-safe; must be called before the backend is closed. After it returns, nothing reads the
  // backend any more, and every read from a SnapshotBody fails with `stopped`.
  void close();

 private:
  class State;
  class Body;
  bool enter(const std::shared_ptr<State>& state);

  env::Executor& background_;
  env::Histogram& seconds_;
  Mutex mutex_;
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::weak_ptr<State>> states_
      ABSL_GUARDED_BY(mutex_);  // shared with the bodies; enter() removes expired ones
};

// SnapshotPieces reads a snapshot for a client in pieces, on the bulk executor, so that the I/O threads never
// block. It also computes the digest that clients check (MNT-08, SNP-05). For one caller, which must wait for each
// piece before it requests the next. It may be destroyed while a piece is being read.
class SnapshotPieces {
 public:
  SnapshotPieces(uint64_t bytes, std::unique_ptr<SnapshotBody> body, std::string storage_version,
                 env::Executor& background);
  ~SnapshotPieces();

  uint64_t bytes() const { return bytes_; }  // of all pieces together
  const std::string& storage_version() const { return storage_version_; }
  // Reads the next `size` bytes. Returns fewer only at the end, and none only after the end. `done` runs on `reply_on`.
  void next(size_t size, env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<std::string>)> done);
  // Returns the SHA-256 of everything read: 32 bytes. Call it once, after the last piece.
  std::string digest();

 private:
  struct Work;
  const uint64_t bytes_;
  const std::string storage_version_;
  env::Executor& background_;
  const std::shared_ptr<Work> work_;  // shared with the task that makes a piece
};

// SnapshotSaver saves a raft snapshot to disk every --snapshot-count entries, so that the WAL before it can be deleted
// (etcd snapshotIfNeeded; F-004, DIR-06, RAL-17). The snapshot only records that the backend durably holds everything
// up to its index. There are three steps on three executors, and apply never waits for them: the backend commits; the
// log writer saves the .snap file and its WAL record, and releases old WAL segments; then the next snapshot may begin.
class SnapshotSaver : public ApplyListener {
 public:
  struct Options {
    uint64_t count;  // entries between two snapshots
    uint64_t bytes;  // a snapshot is also saved after this many bytes of entries
    MemberId self;
  };
  // `last` is the index of the newest snapshot on disk.
  SnapshotSaver(env::Executor& apply, apply::StateMachine& machine, LogWriter& log, Logger& logger, Index last,
                Options options);

  void on_applied(Index index, Term term) override;
  void on_installed(Index index) override;
  // Saves a snapshot after the next applied batch, even if fewer than `count` entries came since the last one.
  void force() { forced_ = true; }

 private:
  env::Executor& apply_;
  apply::StateMachine& machine_;
  LogWriter& log_;
  Logger& logger_;
  const Options options_;
  Index last_;  // of the last snapshot on the disk
  // The members in the form that etcd before 3.7 reads (WAL-15, RAFT-19), cached with the cluster that it was made
  // from.
  std::shared_ptr<const membership::RaftCluster> cluster_;  // shared with its readers
  SharedBytes v2_store_;
  bool busy_ = false;
  bool forced_ = false;
};

// SnapshotSender sends a snapshot to a follower when raft requests one (etcd createMergedSnapshotMessage,
// sendMergedSnap; RAFT-17..19). It sends the current state, whose applied index is at least the index that raft
// requested.
//
// Call the methods on the apply executor, unless they say otherwise.
class SnapshotSender : public SnapshotSink {
 public:
  struct Parts {
    env::Executor& apply;
    apply::StateMachine& machine;
    BackendSnapshots& snapshots;
    RaftOwner& raft;
    Peers& peers;
    Logger& log;
  };
  explicit SnapshotSender(Parts parts) : parts_(std::move(parts)) {}

  // Any thread. `message` is raft's MsgSnap to message.to.
  void request(raft::Message message) override;
  // Any thread. Reports that a transfer has ended.
  void on_transfer_ended();
  // Any thread. Reports that the follower has no space. Further snapshots to it are sent with exponential backoff.
  void on_refused(MemberId follower);
  void stop() { stopped_ = true; }

 private:
  // Each attempt scans the database, but a follower that has space again shouldn't wait long.
  static constexpr env::Duration kRetryDelayMax = std::chrono::seconds(30);
  struct Refusal {
    env::Backoff backoff{std::chrono::seconds(1), kRetryDelayMax};
    env::Instant retry_at;
  };
  void send(raft::Message message);
  void fail(MemberId to);

  Parts parts_;
  bool stopped_ = false;
  size_t under_way_ = 0;
  std::map<MemberId, Refusal> refusals_;
};

// SnapshotInstaller replaces the member's state with a received snapshot, while the old state still serves reads (etcd
// applySnapshot; BKT-16, SNP-03, MET-05). The steps, each on its own executor:
//  1. background: import the file {index:016x}.snap.db into a new backend in the same directory as the current one,
//     durably.
//  2. committer: put the new backend in the current one's place on disk. If there is a crash before that, the next
//     start finds the old backend and the file, and repeats the installation (datadir/snapshot_import.h).
//  3. apply: switch the state machine to the new backend, then all readers.
//  4. background: delete the file. The old backend is destroyed after its last reader has finished.
class SnapshotInstaller {
 public:
  struct Parts {
    env::Executor& apply;
    env::Executor& background;
    env::FileSystem& files;
    env::Process& process;
    Logger& log;
    env::Metrics& metrics;
    ReplicatedState& state;
    const Thresholds& thresholds;
  };
  SnapshotInstaller(Parts parts, std::string snap_dir, std::string backend_path);

  // Call it on the apply executor, between two entries, and for one snapshot at a time. `done` runs on the apply
  // executor. The installation waits for disk space and address space. Any other error terminates the process, because
  // the WAL already contains the snapshot.
  void install(const raft::Snapshot& snapshot, Task done);
  // Any thread. An installation in progress ends at its next step; the next start repeats it.
  void stop() { stopped_.store(true, std::memory_order_release); }
  // True if the sender of the last installed snapshot supplied a digest. Any thread.
  bool had_source_digest() const { return had_source_digest_; }

 private:
  struct Job;
  void build(std::shared_ptr<Job> job);
  void replace_engine(std::shared_ptr<Job> job);
  void switch_backend(std::shared_ptr<Job> job);
  bool failed(const absl::Status& status, const Job& job);

  Parts parts_;
  const std::string snap_dir_;
  const std::string backend_path_;
  env::Gauge& in_progress_;
  std::atomic<bool> had_source_digest_ = false;
  std::atomic<bool> stopped_ = false;
};

}  // namespace holdfast::consensus
