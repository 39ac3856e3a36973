// LogCatchUp sends a follower the entries that the leader no longer has in memory, from the WAL segments
// (docs/decisions/0098). They travel as ordinary MsgApp, so the follower may be etcd.
//
// It replaces the snapshot that Raft requests. Raft sends nothing to that follower meanwhile, and resumes when an
// acknowledgement reaches the entries in memory (raft/leader.cc). If the files lack an entry, or the missed entries are
// larger than the database, the follower gets the snapshot after all.
//
// Call the methods on the raft executor, unless they say otherwise.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "consensus/listeners.h"
#include "consensus/peers.h"
#include "consensus/raft_owner.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "wal/committed_entries.h"

namespace holdfast::consensus {

// Asks the WAL purge (jobs::Purger) to keep the segments from `index` on, for a follower or for the backup.
struct RetentionRequest {
  Index index;
  bool is_catching_up = false;  // the follower is connected and being sent data; if false, it may never return
};

class LogCatchUp final : public SnapshotSink {
 public:
  struct Parts {
    RaftOwner& raft;
    env::Executor& bulk;
    SnapshotSink& snapshots;  // sends a real snapshot if the WAL can't be used
    Peers& peers;
    std::function<int64_t()> database_bytes;
    env::FileSystem& files;
    env::Metrics& metrics;
    Logger& log;
  };
  struct Options {
    std::string wal_dir;
    // If false, a lagging follower always gets a snapshot, and only the entries after that snapshot come from the WAL.
    bool replaces_snapshots;
    size_t message_bytes;  // target size of one MsgApp
    size_t window_bytes;   // sending to a follower pauses while this many bytes are unacknowledged
    int timeout_ticks;     // gives up after this many ticks without a response; Raft then probes the follower again
  };
  LogCatchUp(Parts parts, Options options);

  void request(raft::Message message) override;
  bool on_append_response(const raft::Message& response) override;
  void on_tick() override;
  // Returns the WAL position that each follower needed at the last tick; nothing if this member doesn't lead. Any
  // thread.
  std::vector<RetentionRequest> needs() const;

 private:
  struct Sent {
    Index previous, last;
    size_t bytes;
  };
  struct Follower {
    raft::Message snapshot;  // Raft's request
    // Null while it is unknown where the follower's log ends. Shared with the read on the bulk executor.
    std::shared_ptr<wal::CommittedEntries> reader = nullptr;
    bool is_reading = false;
    bool has_matched = false;   // an acknowledgement has shown that its log matches ours
    Index position = Index(0);  // the last entry that was sent
    Term position_term = Term(0);
    std::deque<Sent> in_flight = {};
    uint64_t step_back = 1;  // after a rejection without a useful hint
    int idle_ticks = 0;
    uint64_t read_entries = 0, read_bytes = 0;  // their ratio estimates the size of the rest
  };
  const raft::Progress* waiting_progress(MemberId id, const Follower& follower) const;
  void send(MemberId id, Follower& follower, wal::CommittedEntries::Piece piece);
  void read_from(MemberId id, Follower& follower, Index after);
  void read_more(MemberId id);
  void on_read(MemberId id, const wal::CommittedEntries* reader, absl::StatusOr<wal::CommittedEntries::Piece> piece);
  void send_snapshot(MemberId id);
  void publish_needs();

  const Parts parts_;
  const Options options_;
  env::Counter& sent_entries_;
  std::map<MemberId, Follower> followers_;
  std::map<MemberId, Index> snapshots_;  // the lowest index of the last snapshot, until its follower has caught up

  mutable Mutex mutex_;
  std::vector<RetentionRequest> needs_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::consensus
