// Consensus creates, starts and stops the components that turn proposals into applied log entries. RaftOwner runs the
// raft node, LogWriter writes the WAL, and ApplyOwner applies committed entries, each on its own executor
// (executors.h). Smaller components handle linearizable reads, snapshots and proposal timeouts.
//
// ElectionAfterLeaderExit starts an election early when the leader's process has exited.
#pragma once

#include <memory>

#include "absl/status/status.h"
#include "base/log.h"
#include "consensus/apply_owner.h"
#include "consensus/log_catch_up.h"
#include "consensus/log_writer.h"
#include "consensus/member_dependencies.h"
#include "consensus/raft_owner.h"
#include "consensus/read_index.h"
#include "consensus/repair_source.h"
#include "consensus/replicated_state.h"
#include "consensus/request_proposer.h"
#include "consensus/snapshot.h"
#include "raft/storage.h"
#include "wal/snap_file.h"

namespace holdfast::consensus {

// Starts an election early when the leader's process has exited (docs/decisions/0022). A connection that the leader's
// peer port refuses shows that the process is gone. This member then skips all election ticks but one, instead of
// waiting for the election timeout as etcd does. The random part of the timeout remains, so that the members don't all
// campaign at once. Pre-vote makes this harmless: a member that still hears the leader refuses its vote. Must be used
// on the raft executor.
class ElectionAfterLeaderExit {
 public:
  struct Parts {
    RaftOwner& raft;
    Logger& log;
    MemberId self;
  };
  struct Options {
    int election_ticks = 10;
    bool pre_vote = true;  // if false, on_gone() does nothing
  };
  ElectionAfterLeaderExit(Parts parts, Options options) : parts_(parts), options_(options) {}

  // Must be called when the process of member `id` has exited. Skips the ticks if `id` is this member's leader. Does so
  // once a term, because a restarted member can't lead again in the same term.
  void on_gone(MemberId id);

 private:
  const Parts parts_;
  const Options options_;
  Term skipped_in_;
};

// Owns a member's consensus components. Call open(), start() and stop(), in that order.
class Consensus {
 public:
  Consensus(MemberDependencies& dependencies, MemberShared& shared, ReplicatedState& state)
      : dependencies_(dependencies),
        shared_(shared),
        state_(state),
        snapshotter_(dependencies.wal_environment(), dependencies.config.snap_dir()) {}

  // Must be called before start(). Removes the leftovers of a crash, and restores raft from the WAL and the applied
  // state.
  absl::Status open();
  // Starts raft's ticks and the checks for timed-out requests. Thread-safe.
  void start();
  // Must be called once, on the timers executor. Fails pending requests, then stops RaftOwner, LogWriter and
  // ApplyOwner, in that order. Everything applied is committed to the backend. Then `stopped` runs on an executor of
  // the backend.
  void stop(Task stopped);
  // Works towards unlocking a WAL segment: begins a new one if it is the last, and takes a snapshot after the next
  // entry. Thread-safe.
  void release_segment(uint64_t sequence);
  const SnapshotInstaller& snapshot_installer() const { return *snapshot_installer_; }
  LogWriter& log_writer() { return *writer_; }

  // open() creates these components; they are null until then.
  std::unique_ptr<RaftOwner> raft;
  std::unique_ptr<ReadIndex> reads;  // confirms linearizable reads
  std::unique_ptr<ApplyOwner> apply;
  std::unique_ptr<SnapshotSender> snapshot_sender;
  std::unique_ptr<LogCatchUp> catch_up;         // sends entries from the WAL to lagging followers
  std::unique_ptr<RepairSource> repair_source;  // sends data to members whose database is corrupt
  std::unique_ptr<ElectionAfterLeaderExit> exit_election;
  std::unique_ptr<ProposalTimer> proposal_timer;  // null without MemberConfig::time_proposals

 private:
  absl::Status open_raft();
  void store_lacks_entries(bool lacks);  // on the log executor
  void open_apply();

  MemberDependencies& dependencies_;
  MemberShared& shared_;
  ReplicatedState& state_;
  wal::Snapshotter snapshotter_;
  std::unique_ptr<raft::MemoryStorage> storage_;
  std::unique_ptr<LogWriter> writer_;
  std::unique_ptr<SnapshotSaver> snapshots_;
  std::unique_ptr<SnapshotInstaller> snapshot_installer_;
  std::unique_ptr<RequestTimeouts> timeouts_;
};

}  // namespace holdfast::consensus
