// ReadIndex confirms linearizable reads in batches, called rounds (etcd server/etcdserver/read; RD-01..07). It runs on
// the raft executor, except for add(). It sends its requests to raft through a ReadIndexRequester.
//
// Readers that arrive before a round starts share its read index. On a fast network, one round runs at a time. On a
// slower one, rounds overlap, so that a reader doesn't wait for the round before its own. A round asks raft for the
// commit index with a new request id. The request is repeated, with another new id, every 500 ms and when the leader
// has committed the first entry of its term. A response confirms all rounds that had begun when its request was sent.
// Their readers are released as soon as its index is applied; the next round doesn't wait for that.
#pragma once

#include <deque>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/status/status.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/task.h"
#include "consensus/published_raft_state.h"
#include "consensus/request_path.h"
#include "consensus/wait_table.h"
#include "consensus/windowed_minimum.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "raft/ready.h"

namespace holdfast::consensus {

// Sends a read-index request to raft. The request may be lost.
class ReadIndexRequester {
 public:
  virtual ~ReadIndexRequester() = default;
  virtual void request_read_index(uint64_t request_id) = 0;
};

class ReadIndex {
 public:
  struct Options {
    env::Duration request_timeout;  // a round fails if raft hasn't confirmed it within this time
    env::Duration retry = std::chrono::milliseconds(500);
  };
  ReadIndex(env::Executor& executor, RequestIdGenerator& ids, PublishedRaftState& raft_state, ReadIndexRequester& raft,
            Logger& log, env::Metrics& metrics, Options options);
  ~ReadIndex();

  struct Reader {
    env::Executor* reply_on;
    ReadDone done;
    env::Instant deadline = kNoDeadline;
    const limits::Requester* client = &limits::kOwnRequest;  // must exist until `done` runs
    env::Instant refuse_at = kNoDeadline;
    bool waits_for_apply = true;
  };
  // Queues a read for the next round. `reader.done` runs on `reply_on` when the read may proceed or has failed. Any
  // thread.
  void add(Reader reader);

  // Takes raft's responses to read-index requests.
  void on_read_states(const std::vector<raft::ReadState>& states);
  // Fails the oldest unconfirmed round with leader_changed. The readers of later rounds move to a new round.
  void on_leader_change();
  void on_first_commit_in_term();
  // Releases the readers whose read index is now applied.
  void on_applied();
  // Fails the readers whose deadline has passed or whose client has gone.
  void drop_abandoned();
  // Fails the readers whose `refuse_at` has come with api::try_elsewhere().
  void refuse_due_readers();
  bool is_idle() const { return rounds_.empty() && confirmed_.empty(); }
  // Fails all current and future readers with `status`.
  void close(const absl::Status& status);

 private:
  struct Round {
    std::vector<Reader> readers;
    absl::flat_hash_set<uint64_t> ids;
    env::Instant began;
  };
  struct Confirmed {
    Index index;
    std::vector<Reader> readers;
  };
  void take_arrived();
  void begin_round();
  void request();
  void on_retry_timer();
  template <class Condition>
  void fail_readers_if(Condition condition, const absl::Status& status);
  void fail_oldest_round(const absl::Status& status);
  void confirm_oldest_round(Index index);
  void restart_retry_timer();
  void cancel_timers();
  static void respond(std::vector<Reader>& readers, const absl::Status& status);

  env::Executor& executor_;
  RequestIdGenerator& ids_;
  PublishedRaftState& raft_state_;
  ReadIndexRequester& raft_;
  Logger& log_;
  env::Counter& slow_;
  env::Counter& failed_;
  const Options options_;

  Mutex mutex_;
  std::vector<Reader> arrived_ ABSL_GUARDED_BY(mutex_);  // not yet moved to next_
  std::vector<Reader> next_;                             // wait for the next round
  std::deque<Round> rounds_;                             // the oldest first
  WindowedMinimum round_time_;
  env::TimerId round_timer_ = 0;     // begins the next round
  std::deque<Confirmed> confirmed_;  // rising by index; wait for apply
  env::TimerId retry_timer_ = 0;
  absl::Status closed_;
};

}  // namespace holdfast::consensus
